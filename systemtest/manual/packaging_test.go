package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The package's scripts run as root, so they must call the installed binary by its full path instead of relying on
// PATH.
func TestPackagingNamesItsBinary(t *testing.T) {
	bare := regexp.MustCompile(`(?m)^.*(?:^|[;&|(!]|\b(?:if|then|else|do|exec)\b)[ \t]*kontiki [a-z].*$`)
	if !bare.MatchString("\tkontiki upgrade") || bare.MatchString("/usr/bin/kontiki upgrade") {
		t.Fatal("the expression does not find what it is for")
	}
	scripts, err := filepath.Glob("../../packaging/*")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, path := range scripts {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range bare.FindAllString(string(text), -1) {
			t.Errorf("%s runs whichever kontiki is first in PATH: %s", path, line)
		}
	}
}
