package cmd

import (
	"strings"
	"testing"
)

func TestMaintenancePageIsDecoded(t *testing.T) {
	for content, want := range map[string]string{"<h1>bald zurück</h1>": "<h1>bald zurück</h1>", "\xff\xfe<\x00b\x00>\x00\xfc\x00": "<b>ü", "\xef\xbb\xbf<b>": "<b>"} {
		if got, err := readPage(writeFile(t, "soon.html", content)); err != nil || got != want {
			t.Errorf("%q is read as %q, %v", content, got, err)
		}
	}
}

func TestMaintenancePageMustBeText(t *testing.T) {
	for content, want := range map[string]string{"": "is empty", " \n": "is empty", "\x89PNG\r\n\x1a\n\x00\x00": "not UTF-8 text"} {
		code, _, problems := kontiki(t, "maintenance", "on", "shop", "--page", writeFile(t, "soon.html", content))
		if code != ExitUsage || !strings.Contains(problems, want) || !strings.Contains(problems, "next: ") {
			t.Errorf("%q: exit code %d: %s", content, code, problems)
		}
	}
}

func TestRetryAfterMustNotBeNegative(t *testing.T) {
	if code, _, problems := kontiki(t, "maintenance", "on", "shop", "--retry-after", "-5s"); code != ExitUsage || !strings.Contains(problems, "positive duration") {
		t.Errorf("exit code %d: %s", code, problems)
	}
}
