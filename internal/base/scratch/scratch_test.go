package scratch

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestMain runs as a helper process that holds a scratch directory if SCRATCH_TEST_PARENT is set.
func TestMain(m *testing.M) {
	if os.Getenv("SCRATCH_TEST_PARENT") == "" {
		os.Exit(m.Run())
	}
	d, err := New(os.Getenv("SCRATCH_TEST_PARENT"), "mine-", nil)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println(d.Path)
	_, _ = fmt.Scanln() // until it is killed
	os.Exit(0)
}

// other starts a helper process and returns it with its directory.
func other(t *testing.T, parent string) (cmd *exec.Cmd, path string) {
	t.Helper()
	cmd = exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "SCRATCH_TEST_PARENT="+parent)
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return cmd, line[:len(line)-1]
}

// The directory of a killed process is cleaned up and removed. Directories that are in use or have another prefix are
// kept.
func TestKilledProcessLeftoversAreRemoved(t *testing.T) {
	parent := t.TempDir()
	foreign := filepath.Join(parent, "foreign")
	if err := os.Mkdir(foreign, 0o700); err != nil {
		t.Fatal(err)
	}
	killed, left := other(t, parent)
	lives, used := other(t, parent)
	if err := os.WriteFile(filepath.Join(left, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, end := range []*exec.Cmd{killed, lives} {
		defer end.Wait()
		defer end.Process.Kill()
	}
	var cleared []string
	clear := func(path string) error { cleared = append(cleared, path); return nil }
	first, err := New(parent, "mine-", clear)
	if err != nil || cleared != nil {
		t.Fatalf("with both at work it clears %v: %v", cleared, err)
	}
	if err := killed.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = killed.Wait() // it was killed
	if _, err := New(parent, "mine-", func(string) error { return errors.New("it cannot be ended") }); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(left); err != nil {
		t.Errorf("what was not ended is gone: %v", err)
	}
	if _, err := New(parent, "mine-", clear); err != nil || len(cleared) != 1 || cleared[0] != left {
		t.Errorf("it clears %v, %s was left: %v", cleared, left, err)
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("it is still there: %v", err)
	}
	for _, path := range []string{foreign, used, first.Path} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	if err := first.Remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(first.Path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("it was removed: %v", err)
	}
}
