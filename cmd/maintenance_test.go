package cmd

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
)

func TestMaintenancePageMustBeText(t *testing.T) {
	for content, want := range map[string]string{"": "is empty", " \n": "is empty", "\x89PNG\r\n\x1a\n\x00\x00": "not UTF-8 text"} {
		code, _, problems := kontiki(t, "maintenance", "on", "shop", "--page", clitest.WriteFile(t, "soon.html", content))
		if code != cli.ExitUsage || !strings.Contains(problems, want) || !strings.Contains(problems, "next: ") {
			t.Errorf("%q: exit code %d: %s", content, code, problems)
		}
	}
}

func TestRetryAfterMustNotBeNegative(t *testing.T) {
	if code, _, problems := kontiki(t, "maintenance", "on", "shop", "--retry-after", "-5s"); code != cli.ExitUsage || !strings.Contains(problems, "positive duration") {
		t.Errorf("exit code %d: %s", code, problems)
	}
}
