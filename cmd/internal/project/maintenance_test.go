package project

import (
	"testing"

	"kontiki/cmd/internal/cli/clitest"
)

func TestMaintenancePageIsDecoded(t *testing.T) {
	for content, want := range map[string]string{"<h1>bald zurück</h1>": "<h1>bald zurück</h1>", "\xff\xfe<\x00b\x00>\x00\xfc\x00": "<b>ü", "\xef\xbb\xbf<b>": "<b>"} {
		if got, err := readPage(clitest.WriteFile(t, "soon.html", content)); err != nil || got != want {
			t.Errorf("%q is read as %q, %v", content, got, err)
		}
	}
}
