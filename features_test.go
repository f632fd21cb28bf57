package kontiki_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// A comparison with a level's number does not say which behavior depends on it. Level1 stands for "no levels yet".
func TestCodeAsksForFeaturesByName(t *testing.T) {
	comparison := regexp.MustCompile(`([<>]=?|[=!]=) (fsm\.)?Level([2-9]|\d\d)\b`)
	for _, f := range parseTree(t) {
		if f.test || strings.Contains(f.name, "testdata/") {
			continue
		}
		source, err := os.ReadFile(f.name)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range comparison.FindAllString(string(source), -1) {
			t.Errorf("%s: replace %q with Has and a constant from internal/base/feature", f.name, found)
		}
	}
}
