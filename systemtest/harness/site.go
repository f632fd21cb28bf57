package harness

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"testing"
)

// Site returns the archive of a static site with 20 files whose pages contain the version.
func Site(t testing.TB, version string) []byte { t.Helper(); return SiteWith(t, version, 0) }

// SiteWith is like site, but adds a page of the given size unless it is 0.
func SiteWith(t testing.TB, version string, large int) []byte {
	t.Helper()
	pages := map[string][]byte{"index.html": []byte(version)}
	for i := range 19 {
		pages[fmt.Sprintf("pages/page-%d.html", i)] = fmt.Appendf(nil, "page %d of %s\n", i, version)
	}
	if large > 0 {
		pages["large.txt"] = LargePage(version, large)
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		h := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(pages[name])), Typeflag: tar.TypeReg}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(pages[name]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func LargePage(version string, size int) []byte {
	line := []byte(version + "\n")
	return bytes.Repeat(line, size/len(line))
}

// Fetch requests a host's home page from one node's ingress.
func Fetch(c *http.Client, n *Node, host string) (status int, body string, err error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+n.IngressAddr+"/", nil)
	if err != nil {
		return 0, "", err
	}
	req.Host = host
	res, err := c.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return res.StatusCode, string(b), err
}
