package upload

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/fsm"
)

func TestScanChecksSiteRules(t *testing.T) {
	top := t.TempDir()
	err := os.CopyFS(top, fstest.MapFS{
		"netlify.toml":    {Data: []byte("[[redirects]]\nfrom = '/about'\nto = '/team'")},
		"dist/index.html": {Data: []byte("x")}, "dist/about.html": {Data: []byte("x")},
		"private/index.html": {Data: []byte("x")}, "private/_redirects": {Data: []byte("/* 200! Role=admin")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ folder, output, want string }{
		{"", "dist", "entry 1 of netlify.toml does not apply to /about"},
		{"dist", "", "because the file is outside the deployed folder"},
		{"", "private", "[] line 1 of _redirects restricts access"},
	} {
		content := Content{Path: filepath.Join(top, c.folder)}
		err := content.Scan(&fsm.Build{Output: c.output})
		if got := fmt.Sprint(content.Warnings, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("folder %q, output %q: got %s, want %q", c.folder, c.output, got, c.want)
		}
	}
}
