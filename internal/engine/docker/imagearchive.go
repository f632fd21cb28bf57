package docker

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"kontiki/errs"
)

// maxManifest bounds the list of an archive's images.
const maxManifest = 4 << 20

// renamed gives the archive of an image with the one name instead of those it says the image has: names are for this
// node to give, and one that is given by the load itself cannot be missing after a crash. stop frees what it takes.
//
// holds has what the image is called by engines of either store, once stop has returned: the digests of its configuration and of its
// manifest.
func renamed(archive io.Reader, name string) (r io.Reader, holds *[]string, stop func()) {
	pr, pw := io.Pipe()
	holds = &[]string{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = pw.CloseWithError(rename(archive, pw, name, holds)) // of a pipe it always succeeds
	}()
	return pr, holds, func() {
		_ = pr.CloseWithError(errors.New("the archive is not needed any more")) // of a pipe it always succeeds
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
		case "repositories": // names in an older form
			continue
		case "manifest.json":
			manifest, err := renameManifest(in, name, holds)
			if err != nil {
				return err
			}
			h.Size, body = int64(len(manifest)), bytes.NewReader(manifest)
		case "index.json": // which engines read that keep images in containerd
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

func badArchive(err error) error {
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errs.New(errs.Digest, "the image's archive is damaged: %w", err)
	}
	return fmt.Errorf("read the image's archive: %w", err)
}

// renameManifest gives the list of images with the name for the one that is in it.
func renameManifest(r io.Reader, name string, holds *[]string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxManifest))
	if err != nil {
		return nil, badArchive(err)
	}
	var images []map[string]json.RawMessage
	if err := json.Unmarshal(b, &images); err != nil {
		return nil, errs.New(errs.Digest, "the image's archive is damaged: %w", err)
	}
	if len(images) != 1 {
		return nil, errs.New(errs.Digest, "the archive holds %d images, not one", len(images))
	}
	*holds = append(*holds, "sha256:"+strings.TrimSuffix(path.Base(text(images[0]["Config"])), ".json"))
	if images[0]["RepoTags"], err = json.Marshal([]string{name}); err == nil {
		b, err = json.Marshal(images)
	}
	return b, err
}

// renameIndex gives the index of an archive in the OCI's form with the name for its image. It is left as it is when it lists several:
// which of them the name is for is seen after the load.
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
		return nil, errs.New(errs.Digest, "the image's archive is damaged: %w", err)
	}
	if len(images) != 1 {
		return b, nil
	}
	*holds = append(*holds, text(images[0]["digest"]))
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

// text gives a string in JSON, "" for anything else: an engine that makes something of it says what is wrong.
func text(raw json.RawMessage) (s string) {
	if json.Unmarshal(raw, &s) != nil {
		return ""
	}
	return s
}
