package upgrade

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// supervised is a node whose process is restarted whenever it exits, as with systemd. It runs its own copy of the
// binary.
type supervised struct {
	*harness.Node
	installed string
	restart   string // command for kontiki upgrade
}

func supervise(t *testing.T, n *harness.Node, binary string) *supervised {
	t.Helper()
	s := &supervised{Node: n, installed: filepath.Join(n.Dir, "kontiki")}
	pid := filepath.Join(n.Dir, "pid")
	s.restart = fmt.Sprintf("kill $(cat '%s')", pid)
	s.install(t, binary)
	n.Binary = s.installed
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	end, ended := make(chan struct{}), make(chan error, 1)
	t.Cleanup(func() {
		close(end)
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = log.Close() // only child processes wrote to it
	})
	go func() {
		for {
			c := n.Command(t, n.ServerArgs()...)
			c.Stdout, c.Stderr, c.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
			if err := c.Start(); err != nil {
				ended <- err
				return
			}
			if err := os.WriteFile(pid, fmt.Append(nil, c.Process.Pid), 0o600); err != nil {
				_ = c.Process.Kill()
				ended <- err
				return
			}
			gone := make(chan struct{})
			go func() {
				defer close(gone)
				_ = c.Wait() // any exit status is fine
			}()
			select {
			case <-gone:
			case <-end:
				_ = c.Process.Kill() // it may have exited already
				<-gone
				ended <- nil
				return
			}
			select {
			case <-time.After(100 * time.Millisecond): // avoid a tight restart loop
			case <-end:
				ended <- nil
				return
			}
		}
	}()
	return s
}

// install replaces the binary as a package does.
func (s *supervised) install(t *testing.T, binary string) {
	t.Helper()
	content, err := os.ReadFile(binary)
	if err == nil {
		syscall.ForkLock.RLock() // a child that inherits the descriptor would make exec fail with ETXTBSY
		err = os.WriteFile(s.installed+".made", content, 0o755)
		syscall.ForkLock.RUnlock()
	}
	if err == nil {
		err = os.Rename(s.installed+".made", s.installed)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// upgrade runs kontiki upgrade with the binary under test, checks its exit code and returns its output.
func (s *supervised) upgrade(t *testing.T, code int, args ...string) string {
	t.Helper()
	tested, began := *s.Node, time.Now()
	tested.Binary = ""
	defer func() {
		t.Logf("kontiki upgrade %s took %s", args[len(args)-1], time.Since(began).Round(100*time.Millisecond))
	}()
	return tested.Refused(t, code, append([]string{"upgrade", "--to", s.installed, "--data", s.Data(), "--restart", s.restart}, args...)...)
}

// neverServes builds a program that identifies as kontiki but never serves.
func neverServes(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	const source = `package main

import "os"

func main() {
	if len(os.Args) > 1 && os.Args[1] == "version" {
		os.Stdout.WriteString("{\"version\":\"broken\",\"level\":100}")
		return
	}
	os.Exit(1)
}
`
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-o", "kontiki", "main.go")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return filepath.Join(dir, "kontiki")
}

// kontiki upgrade moves a node from the released version to the version under test. It restores the previous binary if
// the new one fails to serve. It refuses a binary that does not support the cluster's level, before restarting the
// node.
func TestANodeIsUpgradedInPlace(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	tested, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	old := released.First.Binary(t)
	c := harness.StartCluster(t, 1, harness.Options{Binary: old})
	c.Nodes[0].Stop(t)
	s := supervise(t, c.Nodes[0], old)
	server := []string{"--server", "http://" + s.APIAddr, "--token", c.Token}
	harness.Await(t, "the released version serves", 20*time.Second, func() error { return c.Client(t, s.Node).ReadyForWrites(t.Context()) })

	released, err := c.Client(t, s.Node).Version(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	harness.WantText(t, s.upgrade(t, 0, append(server, "--check")...), "node n1 of cluster", "can be upgraded", "the cluster is at feature level 1")
	harness.WantText(t, s.upgrade(t, 2, server...), "add --yes")
	harness.WantText(t, s.upgrade(t, 0, append(server, "--yes")...), "node n1 is ready and runs kontiki")
	s.wantInstalled(t, tested)

	// An upgrade interrupted between replacing the binary and restarting is resumed by the next one.
	s.install(t, old)
	if out, err := exec.Command("sh", "-c", s.restart).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Await(t, "the released version serves again", 20*time.Second, func() error {
		v, err := c.Client(t, s.Node).Version(t.Context())
		if err == nil && v.Version != released.Version {
			err = fmt.Errorf("%s still runs", v.Version)
		}
		return cmp.Or(err, c.Client(t, s.Node).ReadyForWrites(t.Context()))
	})
	if err := os.Link(s.installed, s.installed+".previous"); err != nil {
		t.Fatal(err)
	}
	s.install(t, tested)
	harness.WantText(t, s.upgrade(t, 2, server...), "An interrupted upgrade", "add --yes")
	harness.WantText(t, s.upgrade(t, 0, append(server, "--yes")...), "node n1 is ready and runs kontiki")
	if _, err := os.Stat(s.installed + ".previous"); !os.IsNotExist(err) {
		t.Errorf("the earlier binary is still kept: %v", err)
	}

	previous := filepath.Join(s.Dir, "earlier")
	for _, tt := range []struct {
		binary, says string
	}{{neverServes(t), "rolled back to the previous one"}, {old, "restored the previous binary"}} {
		if err := os.Link(s.installed, previous); err != nil {
			t.Fatal(err)
		}
		s.install(t, tt.binary)
		harness.WantText(t, s.upgrade(t, 7, "--installed", "--previous", previous, "--within", "3s"), tt.says)
		s.wantInstalled(t, tested)
		harness.Await(t, "the node serves", 20*time.Second, func() error { return c.Client(t, s.Node).ReadyForWrites(t.Context()) })
		s.Run(t, append(server, "upgrade", "--finish")...) // from now on the released version is refused
		if err := os.Remove(previous); err != nil {
			t.Fatal(err)
		}
	}
}

// wantInstalled checks which binary is at the path.
func (s *supervised) wantInstalled(t *testing.T, binary string) {
	t.Helper()
	want, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(s.installed); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is not %s (%v)", s.installed, binary, err)
	}
}
