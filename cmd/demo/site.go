package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"kontiki/internal/source"
	"kontiki/testdata"
)

// versionMark is the tag that identifies the version in every page of the test site.
const versionMark = `<meta name="edition" content="%s">`

// version is one version of the demo's site.
type version struct {
	name  string
	dir   string            // the folder to deploy
	pages map[string][]byte // bodies of the pages that contain the version mark, by URL path
	files map[string][]byte // bodies of all files, by URL path
}

// newVersion writes the test site into a folder, and marks its pages with the version's name.
func newVersion(dir, name string) (version, error) {
	e := version{name: name, dir: filepath.Join(dir, "site-"+name), pages: map[string][]byte{}, files: map[string][]byte{}}
	site := testdata.Site()
	original, mark := fmt.Appendf(nil, versionMark, "first"), fmt.Appendf(nil, versionMark, name)
	err := fs.WalkDir(site, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := fs.ReadFile(site, file)
		if err != nil {
			return err
		}
		body = bytes.Replace(body, original, mark, 1)
		e.files[urlPath(file)] = body
		if bytes.Contains(body, mark) {
			e.pages[urlPath(file)] = body
		}
		target := filepath.Join(e.dir, filepath.FromSlash(file))
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		return os.WriteFile(target, body, 0o644)
	})
	if err != nil {
		return version{}, fmt.Errorf("failed to write the %s version of the site: %w", name, err)
	}
	return e, nil
}

// urlPath returns the URL path of a site's file.
func urlPath(file string) string {
	if path.Base(file) == "index.html" {
		return "/" + strings.TrimSuffix(file, "index.html")
	}
	return "/" + file
}

// paths returns the sorted URL paths of the version's pages.
func (e version) paths() []string {
	return slices.Sorted(maps.Keys(e.pages))
}

// pack writes the version's archive beside its folder.
func (e version) pack(ctx context.Context) (*os.File, error) {
	f, err := os.Create(e.dir + ".tar.gz")
	if err != nil {
		return nil, fmt.Errorf("failed to create the archive: %w", err)
	}
	if _, err := source.Pack(ctx, e.dir, "", f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// dockerfile builds an image that contains this program and a page.
const dockerfile = `FROM scratch
COPY kontiki /kontiki
COPY page /page
USER 65534
EXPOSE 8080
ENTRYPOINT ["/kontiki", "serve", "--root", "/page", "--listen", ":8080"]
`

// writeService creates a folder with the Dockerfile and its inputs, and returns its single page as a version.
func writeService(dir string) (version, error) {
	e := version{name: "page", dir: dir, pages: map[string][]byte{"/": []byte("<!doctype html>\n<title>galley</title>\n<p>Served by a container.\n")}}
	if err := os.MkdirAll(filepath.Join(dir, "page"), 0o755); err != nil {
		return e, fmt.Errorf("failed to write the service: %w", err)
	}
	for name, body := range map[string][]byte{"Dockerfile": []byte(dockerfile), "page/index.html": e.pages["/"]} {
		if err := os.WriteFile(filepath.Join(dir, filepath.FromSlash(name)), body, 0o644); err != nil {
			return e, fmt.Errorf("failed to write the service: %w", err)
		}
	}
	if err := copyProgram(filepath.Join(dir, "kontiki")); err != nil {
		return e, fmt.Errorf("failed to copy this program: %w", err)
	}
	return e, nil
}

// copyProgram writes the running program to a file.
func copyProgram(to string) (err error) {
	in, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	_, err = io.Copy(out, in)
	return err
}
