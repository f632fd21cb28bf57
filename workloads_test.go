package kontiki_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Outside fsm, a single container is a project with one service. Code that asks how a deployment is stored grows a second path.
func TestOnlyFSMKnowsHowDeploymentsAreStored(t *testing.T) {
	storage := regexp.MustCompile(`\b(IsParent|IsChild|ParentsIn)\b`)
	for _, f := range parseTree(t) {
		if f.test || strings.HasPrefix(f.name, "fsm/") || strings.Contains(f.name, "testdata/") {
			continue
		}
		source, err := os.ReadFile(f.name)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range storage.FindAllString(string(source), -1) {
			t.Errorf("%s: replace %s with a method from fsm/workload.go", f.name, found)
		}
	}
}
