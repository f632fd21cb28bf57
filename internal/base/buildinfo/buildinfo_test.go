package buildinfo

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestVersionNamesTheNumberAndTheCommit(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9a-z.]+)?(\+|$)`).MatchString(Version) || !strings.HasPrefix(Version, strings.TrimSpace(number)) {
		t.Errorf("the version is %q, and the file VERSION has %q", Version, number)
	}
	revision := debug.BuildSetting{Key: "vcs.revision", Value: "1a2b3c4d5e6f7a8b9c0d1a2b3c4d5e6f7a8b9c0d"}
	for want, settings := range map[string][]debug.BuildSetting{
		"":                {{Key: "vcs.modified", Value: "true"}}, // a repository without commits
		"+1a2b3c4d":       {revision, {Key: "vcs.modified", Value: "false"}},
		"+1a2b3c4d.dirty": {{Key: "vcs.modified", Value: "true"}, revision},
	} {
		if got := metadata(settings); got != want {
			t.Errorf("metadata(%v) = %q, want %q", settings, got, want)
		}
	}
}

func TestDisplayNamesReleasesThatReportACommit(t *testing.T) {
	for name, commit := range Commits {
		for _, reported := range []string{commit, commit[:7], commit + "-dirty"} {
			if got, want := Display(reported), name+"+"+reported; got != want {
				t.Errorf("Display(%q) = %q, want %q", reported, got, want)
			}
		}
		if got, want := Display(name+"+"+commit), name+"+"+commit; got != want {
			t.Errorf("a numbered version is shown as %q, want %q", got, want)
		}
	}
	for _, reported := range []string{"", "dev", "1a2b3c4d"} {
		if got := Display(reported); got != reported {
			t.Errorf("Display(%q) = %q", reported, got)
		}
	}
}

// The changelog starts with this version and has a section for each release, and the upgrade guide lists their commits.
func TestDocsListEveryVersion(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile("../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	changelog, guide := read("CHANGELOG.md"), read("docs/operations/upgrade.md")
	if _, sections, _ := strings.Cut(changelog, "\n## "); !strings.HasPrefix(sections, strings.TrimSpace(number)+" - ") {
		t.Errorf("the first section of the changelog is not for %s", number)
	}
	for name, commit := range Commits {
		if !strings.Contains(changelog, "\n## "+name+" - ") {
			t.Errorf("the changelog has no section for %s", name)
		}
		if row := "| " + name + " | " + commit + " |"; !strings.Contains(guide, row) {
			t.Errorf("the upgrade guide has no row %s", row)
		}
	}
}
