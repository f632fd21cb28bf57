package fsm

import (
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kontiki/errs"
)

// A message that is reworded without updating the table would change the state of clusters below Level8.
func TestLegacyTextMatchesTheSource(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	literals := map[string]bool{}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(gotoken.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == gotoken.STRING {
				text, _ := strconv.Unquote(literal.Value)
				literals[text] = true
			}
		}
	}
	if lines := strings.Count(legacyTable, "\n"); len(legacyFormats()) != lines {
		t.Errorf("the table has %d lines, but %d distinct formats", lines, len(legacyFormats()))
	}
	verb := regexp.MustCompile(`%\+?[a-z]`)
	for current, legacy := range legacyFormats() {
		if !literals[current] {
			t.Errorf("the source has no string %q: update its line in compat_text.tsv", current)
		}
		if legacy == "" || !slices.Equal(verb.FindAllString(strings.ReplaceAll(current, "%.0s", "%s"), -1), verb.FindAllString(legacy, -1)) {
			t.Errorf("%q and %q do not take the same arguments", current, legacy)
		}
	}
}

func TestErrorsKeepTheirReleasedWordingBelowLevel8(t *testing.T) {
	m := three(t)
	for _, step := range []struct {
		level Level
		want  string
	}{
		{Level1, `there is no project "shop" (see what there is: kontiki projects)`},
		{Level7, `there is no project "shop" (see what there is: kontiki projects)`},
		{Level8, `project "shop" not found (list them with: kontiki projects)`},
	} {
		if step.level > m.f.Level() {
			m.ok(ClusterLevel{Level: step.level})
		}
		if got := m.refuse(errs.NotFound, ProjectDelete{Name: "shop"}).Error(); got != step.want {
			t.Errorf("at level %d: got %q, want %q", step.level, got, step.want)
		}
	}
}

func TestRepositoryURLErrorsKeepTheirReleasedWording(t *testing.T) {
	for url, want := range map[string]string{
		"":                            "is empty or too long",
		"https://example.org/a b":     "has characters that no URL has",
		"-x":                          "begins with a dash",
		"app":                         "is none",
		"https://u:p@example.org/app": "has credentials in it",
		"ftp://example.org/app":       "is of a scheme that is not allowed",
		"https:///app":                "names no host",
		"https://example.org":         "names no repository",
		"https://example.org/app?x":   "has a query or a fragment",
		"ssh://-u@example.org/app":    "names a user that begins with a dash",
		"/srv/../app":                 "is no clean absolute path",
	} {
		_, err := gitServer(url)
		if err == nil {
			t.Fatalf("%q was accepted", url)
		}
		if got := errs.From(err).Reworded(legacyFormats()).Message; got != "the repository's URL "+want {
			t.Errorf("%q: got %q, want it to end in %q", url, got, want)
		}
		if strings.Contains(err.Error(), "%") {
			t.Errorf("%q: the message is %q", url, err)
		}
	}
}
