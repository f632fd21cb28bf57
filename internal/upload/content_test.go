package upload

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/fsm"
)

func TestScanWarnsAboutIgnoredSiteRules(t *testing.T) {
	folder := t.TempDir()
	err := os.CopyFS(folder, fstest.MapFS{
		"index.html": {Data: []byte("x")}, "_redirects": {Data: []byte("/a /b\n/c /d Language=de")},
		"out/index.html": {Data: []byte("x")}, "out/_headers": {Data: []byte("X-A: b")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for output, want := range map[string]string{"": "line 2 of _redirects is ignored", "out": "line 1 of _headers is ignored"} {
		c := Content{Path: folder}
		if err := c.Scan(&fsm.Build{Output: output}); err != nil {
			t.Fatal(err)
		}
		if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], want) {
			t.Errorf("output %q: warnings %q, want one with %q", output, c.Warnings, want)
		}
	}
}
