//go:build linux

package supervisor

import (
	"os"
	"syscall"
	"testing"
)

func TestARevertThatDoesNotHelpIsUndone(t *testing.T) {
	const working, changed = "# nothing\n", "ssl = on\n"
	m := &member{supervisor: &supervisor{image: &image{dir: t.TempDir(), data: t.TempDir()}}}
	for path, content := range map[string]string{m.inDir(workingConf): working, m.inData(autoConf): changed} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i, want := range []string{working, changed, changed} { // every start fails, for another reason
		used, _ := m.readAutoConf()
		m.server = &server{process: &process{status: syscall.WaitStatus(1 << 8)}, autoConf: used}
		err := m.revertAlterSystem()
		if got, _ := m.readAutoConf(); err != nil || string(got) != want || exists(m.inDir(rejectedConf)) != (want == working) {
			t.Fatalf("after start %d, the settings are %q, want %q: %v", i+1, got, want, err)
		}
	}
}
