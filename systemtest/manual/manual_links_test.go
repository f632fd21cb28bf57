package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

var (
	pageLink  = regexp.MustCompile(`\]\(([^()\s]+)\)`)
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
)

// Every link within the manual points to an existing file and heading.
func TestManualLinksResolve(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	notes, err := filepath.Glob("../../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages = append(append(pages, notes...), "../../README.md", "../../CHANGELOG.md", "../../CONTRIBUTING.md")
	anchors := map[string]map[string]bool{}
	for _, page := range pages {
		anchors[page] = anchorsOf(t, page)
	}
	links := 0
	for _, page := range pages {
		for _, m := range pageLink.FindAllStringSubmatch(prose(t, page), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			links++
			file, anchor, _ := strings.Cut(m[1], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
			} else if anchor != "" && !anchors[target][anchor] {
				t.Errorf("%s links to %s, but no heading has that name", page, m[1])
			}
		}
	}
	if links < 100 {
		t.Errorf("only %d links are found", links)
	}
}

// prose returns a page without its code.
func prose(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return codeBlock.ReplaceAllString(string(text), "")
}

// anchorsOf returns the link anchors of a page's headings, as GitHub and GitLab generate them. The value is false for a
// duplicate anchor.
func anchorsOf(t *testing.T, page string) map[string]bool {
	out := map[string]bool{}
	for line := range strings.Lines(prose(t, page)) {
		title := strings.TrimLeft(line, "#")
		if title == line || !strings.HasPrefix(title, " ") {
			continue
		}
		name := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, strings.TrimSpace(title))
		_, twice := out[name]
		out[name] = !twice
	}
	return out
}

// The documentation describes every directory that contains code.
func TestTheManualHasEveryFolder(t *testing.T) {
	_, table, _ := strings.Cut(prose(t, "../../docs/DEVELOPMENT-WORKFLOW.md"), "\n## Where things are\n")
	table, _, _ = strings.Cut(table, "\n## ")
	files, err := filepath.Glob("../../*/*.go")
	if err != nil || len(files) < 100 {
		t.Fatal(len(files), err)
	}
	told := map[string]bool{}
	for _, file := range files {
		folder := filepath.Base(filepath.Dir(file))
		if folder != "testdata" && !told[folder] && !strings.Contains(table, "`"+folder+"`") {
			t.Errorf("%s is not there", folder)
		}
		told[folder] = true
	}
}
