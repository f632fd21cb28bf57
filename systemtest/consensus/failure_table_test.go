package consensus

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
)

// TestEveryDocumentedFailureIsTested checks that the tests in the documentation's table of failures exist.
func TestEveryDocumentedFailureIsTested(t *testing.T) {
	testtier.Slow(t)
	text, err := os.ReadFile("../../docs/DEVELOPMENT-WORKFLOW.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, found := strings.Cut(string(text), "\n## Failure modes and their tests\n")
	table, _, ended := strings.Cut(table, "\n## ")
	if !found || !ended {
		t.Fatal("there is no such table")
	}
	tests, rows := map[string]bool{}, 0
	for key := range testLiterals(t) {
		if dir, name, _ := strings.Cut(key, "."); strings.HasPrefix(dir, "systemtest/") {
			tests[name] = true
		}
	}
	for row := range strings.Lines(table) {
		if !strings.HasPrefix(row, "| ") || strings.HasPrefix(row, "| what goes wrong") {
			continue
		}
		rows++
		names := regexp.MustCompile(`\bTest\w+`).FindAllString(row, -1)
		if len(names) == 0 {
			t.Errorf("no test is named in: %s", row)
		}
		for _, name := range names {
			if !tests[name] {
				t.Errorf("there is no %s", name)
			}
		}
	}
	if rows < 10 {
		t.Errorf("the table has %d rows", rows)
	}
}
