package dockertest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/scratch"
)

// Daemon is an engine of a test's own.
type Daemon struct {
	Host string // unix:///…, as in DOCKER_HOST
	own  *scratch.Dir
	dir  string
	path string // where its programs are, before those of the machine
	args []string
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
}

// Start starts an engine. It takes root and the dockerd program.
func Start(t testing.TB) *Daemon { t.Helper(); return StartOn(t, "") }

// StartOn starts an engine that keeps what it has in a folder of the test's, such as one with little room; "" for one of its own.
func StartOn(t testing.TB, root string) *Daemon { t.Helper(); return start(t, root, "", "{}") }

// The Debian releases whose engines scripts/setup fetches, beside the one that is installed.
const (
	Trixie = "trixie" // Docker 26.1 with containerd 1.7
	Forky  = "forky"  // Docker 28.5 with containerd 2.1
)

// StartOf starts the engine of a Debian release, with its images in containerd or in the older store. Where scripts/setup could not have
// it, the test runs on the installed one and says so.
func StartOf(t testing.TB, release string, containerd bool) *Daemon {
	t.Helper()
	dir := filepath.Join(os.Getenv("KONTIKI_ENGINES"), release)
	if _, err := os.Stat(filepath.Join(dir, "usr/sbin/dockerd")); err != nil || os.Getenv("KONTIKI_ENGINES") == "" {
		t.Logf("ON THE INSTALLED ENGINE: that of Debian %s is not here, scripts/setup newer fetches it", release)
		dir = ""
	}
	return start(t, "", dir, fmt.Sprintf(`{"features":{"containerd-snapshotter":%t}}`, containerd))
}

// start starts an engine whose programs are in a folder of a system's own, "" for those that are installed.
func start(t testing.TB, root, system, config string) *Daemon {
	t.Helper()
	if _, err := exec.LookPath("dockerd"); err != nil || os.Getuid() != 0 {
		t.Fatal("this test starts an engine of its own: it needs root and dockerd, which scripts/setup installs")
	}
	own, err := scratch.New("/var/tmp", "kontiki-dockerd-", endLeft) // the path of a socket has to be short
	if err != nil {
		t.Fatal(err)
	}
	dir := own.Path
	d := &Daemon{Host: "unix://" + filepath.Join(dir, "sock"), own: own, dir: dir, path: os.Getenv("PATH")}
	if system != "" {
		d.path = filepath.Join(system, "usr/sbin") + ":" + filepath.Join(system, "usr/bin") + ":" + d.path
	}
	t.Cleanup(func() { d.remove(t) })
	bridge := link(t, dir) // without one of its own, or with none, it would take away that of the machine's engine
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	if root == "" {
		root = filepath.Join(dir, "data")
	}
	d.args = []string{"--config-file", filepath.Join(dir, "config.json"), "--host", d.Host, "--data-root", root,
		"--exec-root", filepath.Join(dir, "run"), "--pidfile", filepath.Join(dir, "pid"), "--bridge", bridge, "--iptables=false",
		"--ip6tables=false", "--ip-masq=false"}
	for _, driver := range [][]string{nil, {"--storage-driver", "vfs"}} {
		if err = d.launch(driver); err == nil {
			d.args = append(d.args, driver...)
			return d
		}
	}
	t.Fatal(err)
	return nil
}

// launch starts the process and waits until it answers. dockerd gives its containerd 15 seconds, which on a busy machine may be too
// short: then it is started again.
func (d *Daemon) launch(more []string) (err error) {
	for range 5 {
		if err = d.tryLaunch(more); err == nil || !strings.Contains(err.Error(), "containerd.sock") {
			break
		}
	}
	return err
}

func (d *Daemon) tryLaunch(more []string) error {
	for _, left := range []string{"pid", "run/containerd/containerd.pid"} { // of one that was killed: the number may be another process's
		_ = os.Remove(filepath.Join(d.dir, left))
	}
	log, err := os.OpenFile(filepath.Join(d.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	d.cmd = exec.Command("env", append(append([]string{"PATH=" + d.path, "dockerd"}, d.args...), more...)...) // it looks for containerd there
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.Env = append(os.Environ(), "DOCKER_HOST=", "TMPDIR=")
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} // then it ends what it runs, too
	if err := d.cmd.Start(); err != nil {
		return fmt.Errorf("start dockerd: %w", err)
	}
	d.done = make(chan struct{})
	go func() {
		defer close(d.done)
		_ = d.cmd.Wait() // its log says more
	}()
	deadline := time.After(5 * time.Minute)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if d.answers() {
				return nil
			}
			continue
		case <-deadline:
			d.Stop()
		case <-d.done:
		}
		text, err := os.ReadFile(filepath.Join(d.dir, "log"))
		return fmt.Errorf("dockerd does not start: %v: %s", err, text[max(0, len(text)-2000):])
	}
}

func (d *Daemon) answers() bool {
	res, err := send(d.Host, http.MethodGet, "/_ping", "", nil)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}

// Stop ends the engine and waits until it has ended.
func (d *Daemon) Stop() {
	_ = d.cmd.Process.Signal(syscall.SIGTERM) // one that has ended is what is wanted
	select {
	case <-d.done:
	case <-time.After(time.Minute):
		d.Kill()
	}
}

// Kill ends the engine at once, as a crash would: what it runs goes on without it until it is started again.
func (d *Daemon) Kill() {
	_ = d.cmd.Process.Kill() // one that has ended is what is wanted
	<-d.done
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for running(d.dir, "containerd") { // the kernel ends it with the engine, a moment later
		<-tick.C
	}
}

// Again starts the engine that was stopped once more, over what it had.
func (d *Daemon) Again(t testing.TB) {
	t.Helper()
	if err := d.launch(nil); err != nil {
		t.Fatal(err)
	}
}

// remove ends the engine and removes its files.
func (d *Daemon) remove(t testing.TB) {
	if d.cmd != nil && d.cmd.Process != nil {
		d.Stop()
	}
	if err := errors.Join(endLeft(d.dir), d.own.Remove()); err != nil {
		t.Error(err)
	}
}
