package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// ProgramFiles returns the files that an image needs to run programs of this machine, including their shared libraries.
// An absolute path is kept; a name is looked up in PATH and placed in /bin.
func ProgramFiles(t *testing.T, programs ...string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	add := func(to, from string) {
		content, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(to, "/")] = content
	}
	for _, from := range programs {
		to := from
		if !filepath.IsAbs(from) {
			path, err := exec.LookPath(from)
			if err != nil {
				t.Fatal(err)
			}
			to, from = "/bin/"+from, path
		}
		add(to, from)
		libraries, err := exec.CommandContext(t.Context(), "ldd", from).Output()
		if err != nil {
			t.Fatalf("ldd %s: %v", from, err)
		}
		for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
			add(library, library)
		}
	}
	return files
}
