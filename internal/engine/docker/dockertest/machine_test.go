package dockertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSystemMachineRunsServicesAndReceivesFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "hello.service"), []byte("[Service]\nExecStart=/bin/echo ahoy\nType=oneshot\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m := NewMachine(t, "n1")
	m.Copy(t, dir, "/etc/systemd/system")
	m.Copy(t, filepath.Join(dir, "hello.service"), "/srv/new/copy")
	out := m.Run(t, "cmp /srv/new/copy /etc/systemd/system/hello.service; systemctl start hello; journalctl -u hello; hostname; hostname -I")
	for _, want := range []string{"ahoy", "n1\n", m.Address} {
		if !strings.Contains(out, want) || want == "" {
			t.Errorf("%q is not in %s", want, out)
		}
	}
	if out, code := m.Try(t, "echo to both >&2; exit 3"); code != 3 || out != "to both\n" {
		t.Errorf("it ends with %d and prints %s", code, out)
	}
}
