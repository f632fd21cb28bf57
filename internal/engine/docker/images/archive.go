package images

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"kontiki/errs"
)

// maxManifest is the size limit of an archive's manifest.
const maxManifest = 4 << 20

// retagArchive returns the image archive with its tags replaced by name. This keeps the archive from choosing its own
// tags. It also makes loading and tagging one step, so a crash cannot leave the image untagged. stop releases the
// reader's resources.
//
// After stop returns, *holds contains the image's possible IDs, one for each kind of image store: the digest of its
// configuration and the digest of its manifest.
func retagArchive(archive io.Reader, name string) (r io.Reader, holds *[]string, stop func()) {
	pr, pw := io.Pipe()
	holds = &[]string{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = pw.CloseWithError(rename(archive, pw, name, holds)) // never fails for a pipe
	}()
	return pr, holds, func() {
		_ = pr.CloseWithError(errors.New("the archive is no longer needed")) // never fails for a pipe
		<-done
	}
}

func rename(r io.Reader, w io.Writer, name string, holds *[]string) error {
	in, out := tar.NewReader(r), tar.NewWriter(w)
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return badArchive(err)
		}
		body := io.Reader(in)
		switch h.Name {
		case "repositories": // tags in the legacy format
			continue
		case "manifest.json":
			manifest, err := renameManifest(in, name, holds)
			if err != nil {
				return err
			}
			h.Size, body = int64(len(manifest)), bytes.NewReader(manifest)
		case "index.json": // read by engines with the containerd image store
			index, err := renameIndex(in, name, holds)
			if err != nil {
				return err
			}
			h.Size, body = int64(len(index)), bytes.NewReader(index)
		}
		if err := out.WriteHeader(h); err != nil {
			return badArchive(err)
		}
		if _, err := io.Copy(out, body); err != nil {
			return badArchive(err)
		}
	}
}

// missingEntry reads an image archive to its end. It returns the first file that the image requires and the archive lacks, or "".
func missingEntry(r io.Reader) (string, error) {
	var images []struct {
		Config string
		Layers []string
	}
	files, links := map[string]bool{}, map[string]string{}
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}
		name := path.Join("/", h.Name)
		switch h.Typeflag {
		case tar.TypeSymlink: // the classic store writes a repeated layer only once
			links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			links[name] = path.Join("/", h.Linkname)
		case tar.TypeReg:
			files[name] = true
		}
		if name == "/manifest.json" {
			if err := json.NewDecoder(io.LimitReader(in, maxManifest)).Decode(&images); err != nil {
				return "", fmt.Errorf("failed to read manifest.json: %w", err)
			}
		}
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // the padding
		return "", err
	}
	if len(images) == 0 {
		return "manifest.json", nil
	}
	for _, img := range images {
		for _, listed := range append(img.Layers, img.Config) {
			name := path.Join("/", listed)
			for range len(links) { // bounded, because links may form a cycle
				name = cmp.Or(links[name], name)
			}
			if !files[name] {
				return listed, nil
			}
		}
	}
	return "", nil
}

func badArchive(err error) error {
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errs.New(errs.Digest, "the image archive is corrupt: %w", err)
	}
	return fmt.Errorf("failed to read the image archive: %w", err)
}

// renameManifest returns manifest.json with name as the tag of its only image.
func renameManifest(r io.Reader, name string, holds *[]string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxManifest))
	if err != nil {
		return nil, badArchive(err)
	}
	var images []map[string]json.RawMessage
	if err := json.Unmarshal(b, &images); err != nil {
		return nil, errs.New(errs.Digest, "the image archive is corrupt: %w", err)
	}
	if len(images) != 1 {
		return nil, errs.New(errs.Digest, "the archive contains %d images, expected one", len(images))
	}
	*holds = append(*holds, "sha256:"+strings.TrimSuffix(path.Base(jsonString(images[0]["Config"])), ".json"))
	if images[0]["RepoTags"], err = json.Marshal([]string{name}); err == nil {
		b, err = json.Marshal(images)
	}
	return b, err
}

// renameIndex returns an OCI index with name as the tag of its image. An index with several images is left unchanged;
// the requested image is tagged after the load.
func renameIndex(r io.Reader, name string, holds *[]string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxManifest))
	if err != nil {
		return nil, badArchive(err)
	}
	var index map[string]json.RawMessage
	var images []map[string]json.RawMessage
	if err = json.Unmarshal(b, &index); err == nil {
		err = json.Unmarshal(index["manifests"], &images)
	}
	if err != nil {
		return nil, errs.New(errs.Digest, "the image archive is corrupt: %w", err)
	}
	if len(images) != 1 {
		return b, nil
	}
	*holds = append(*holds, jsonString(images[0]["digest"]))
	_, tag, _ := strings.Cut(name, ":")
	images[0]["annotations"], err = json.Marshal(map[string]string{"io.containerd.image.name": "docker.io/" + name, "org.opencontainers.image.ref.name": tag})
	if err == nil {
		index["manifests"], err = json.Marshal(images)
	}
	if err == nil {
		b, err = json.Marshal(index)
	}
	return b, err
}

// jsonString decodes a JSON string. It returns "" for any other value and leaves validation to the engine.
func jsonString(raw json.RawMessage) (s string) {
	if json.Unmarshal(raw, &s) != nil {
		return ""
	}
	return s
}
