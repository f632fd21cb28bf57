package consensus

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kontiki/errs"
	"kontiki/systemtest/harness"
)

// TestSystemUnreadableDataFiles starts a node as a user who cannot read one of its data files. The error names the file and
// its owner, does not report corruption, and gives advice that works.
func TestSystemUnreadableDataFiles(t *testing.T) {
	t.Parallel()
	n := (&harness.Cluster{}).AddNode(t, harness.RunDir(t), "n1")
	n.Run(t, append([]string{"init", "--no-context"}, n.Flags()...)...)
	nobody := 65534
	if os.Geteuid() != 0 { // only root can change owners; file modes have the same effect
		nobody = os.Geteuid()
	}
	if err := os.Chmod(n.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	readable := func() {
		t.Helper()
		if out, err := exec.Command("sh", "-c", "chown -R "+strconv.Itoa(nobody)+" "+n.Data()+" && chmod -R u+rwX "+n.Data()).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, file := range []string{"identity.json", "raft/raft.db", "raft/witness", "raft/owner", "raft/snapshots", "tls/node.key", "tls/secrets", "raft", "."} {
		readable()
		path := n.Data(file)
		if err := errors.Join(os.Chown(path, os.Geteuid(), -1), os.Chmod(path, 0)); err != nil {
			t.Fatal(err)
		}
		out, code := runAs(t, n, uint32(nobody), n.ServerArgs()...)
		if code != 2 || !strings.Contains(out, string(errs.Invalid)) || strings.Contains(out, "move the data directory elsewhere") {
			t.Errorf("%s: exit code %d: %s", file, code, out)
		}
		harness.WantText(t, out, path, "belongs to", "chown -R", n.Data())
	}
}

// runAs runs a command as another user and returns its output and exit code. It links the binary to a path that the
// user can access.
func runAs(t *testing.T, n *harness.Node, uid uint32, args ...string) (string, int) {
	t.Helper()
	cmd := n.Command(t, args...)
	if os.Geteuid() == 0 {
		own := filepath.Join(n.Dir, "kontiki")
		if err := os.Link(cmd.Path, own); err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
		cmd.Path, cmd.SysProcAttr = own, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	}
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}
