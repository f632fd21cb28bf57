package dockertest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/base/scratch"
	"kontiki/internal/base/testtier"
)

// Daemon is a private Docker engine for one test.
type Daemon struct {
	Host string // unix:///…, as in DOCKER_HOST
	own  *scratch.Dir
	dir  string
	path string // PATH, with the engine's programs first
	args []string
	in   *Namespace // the engine's network namespace
	disk *Disk      // set by UseDisk
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
}

// Start starts an engine. It requires root and dockerd.
func Start(t testing.TB) *Daemon { t.Helper(); return StartOn(t, "") }

// StartOn starts an engine with the given data root, such as a small file system. "" means a temporary directory.
func StartOn(t testing.TB, root string) *Daemon { t.Helper(); return start(t, nil, root, "", "{}") }

// Debian releases whose engines scripts/setup fetches, in addition to the installed one.
const (
	Trixie = "trixie" // Docker 26.1 with containerd 1.7
	Forky  = "forky"  // Docker 28.5 with containerd 2.1
)

// StartRelease starts the engine of a Debian release, with the containerd or the classic image store. If scripts/setup has
// not fetched it, StartRelease uses the installed engine and logs that.
func StartRelease(t testing.TB, release string, containerd bool) *Daemon {
	t.Helper()
	return start(t, nil, "", engineOf(t, release), fmt.Sprintf(`{"features":{"containerd-snapshotter":%t}}`, containerd))
}

// engineOf returns the directory with the engine of a Debian release, or "" if it has not been fetched.
func engineOf(t testing.TB, release string) string {
	t.Helper()
	dir := filepath.Join(os.Getenv("KONTIKI_ENGINES"), release)
	if _, err := os.Stat(filepath.Join(dir, "usr/sbin/dockerd")); err != nil || os.Getenv("KONTIKI_ENGINES") == "" {
		t.Logf("USING THE INSTALLED ENGINE: the engine of Debian %s is missing; run scripts/setup newer to fetch it", release)
		return ""
	}
	return dir
}

// start starts an engine. It uses the engine's programs in the directory given by system, or the installed programs if
// system is "". The engine writes firewall rules only if it runs in a namespace.
func start(t testing.TB, in *Namespace, root, system, config string) *Daemon {
	t.Helper()
	testtier.Slow(t)
	if _, err := exec.LookPath("dockerd"); err != nil || os.Getuid() != 0 {
		t.Fatal("this test starts a private engine, which requires root and dockerd; run scripts/setup")
	}
	own, err := scratch.New("/var/tmp", "kontiki-dockerd-", removeLeftovers) // a socket path must be short
	if err != nil {
		t.Fatal(err)
	}
	dir := own.Path
	d := &Daemon{Host: "unix://" + filepath.Join(dir, "sock"), own: own, dir: dir, path: os.Getenv("PATH"), in: &Namespace{}}
	d.use(system)
	t.Cleanup(func() { d.remove(t) })
	// With userns-remap, the containers' root must be able to reach the data root.
	if err := errors.Join(os.Chmod(dir, 0o711), os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600)); err != nil {
		t.Fatal(err)
	}
	if root == "" {
		root = filepath.Join(dir, "data")
	}
	d.args = []string{"--config-file", filepath.Join(dir, "config.json"), "--host", d.Host, "--data-root", root,
		"--exec-root", filepath.Join(dir, "run"), "--pidfile", filepath.Join(dir, "pid"), "--ip6tables=false"}
	if in != nil {
		d.in = in
	} else {
		// Give the engine its own bridge. Otherwise it would remove the bridge of the system's engine.
		d.args = append(d.args, "--bridge", link(t, dir), "--iptables=false", "--ip-masq=false")
	}
	for _, driver := range [][]string{nil, {"--storage-driver", "vfs"}} {
		if err = d.launch(driver); err == nil {
			d.args = append(d.args, driver...)
			return d
		}
	}
	t.Fatal(err)
	return nil
}

// launch starts dockerd and waits until it responds. dockerd waits only 15 seconds for its containerd, which may be too
// short on a busy machine, so launch retries.
func (d *Daemon) launch(more []string) (err error) {
	for range 5 {
		if err = d.tryLaunch(more); err == nil || !strings.Contains(err.Error(), "containerd.sock") {
			break
		}
	}
	return err
}

func (d *Daemon) tryLaunch(more []string) error {
	for _, left := range []string{"pid", "run/containerd/containerd.pid"} { // stale PID files may name another process
		_ = os.Remove(filepath.Join(d.dir, left))
	}
	log, err := os.OpenFile(filepath.Join(d.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	d.cmd = exec.Command("env", slices.Concat([]string{"PATH=" + d.path}, d.in.Enter(), []string{"dockerd"}, d.args, more)...) // dockerd finds containerd through PATH
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.Env = append(os.Environ(), "DOCKER_HOST=", "TMPDIR=")
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} // SIGTERM also stops its containers
	if err := d.cmd.Start(); err != nil {
		return fmt.Errorf("start dockerd: %w", err)
	}
	d.done = make(chan struct{})
	go func() {
		defer close(d.done)
		_ = d.cmd.Wait() // the engine's log has the details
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
		return fmt.Errorf("dockerd failed to start: %v: %s", err, text[max(0, len(text)-2000):])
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

// Stop stops the engine and waits for it to exit.
func (d *Daemon) Stop() {
	_ = d.cmd.Process.Signal(syscall.SIGTERM) // the process may have exited
	select {
	case <-d.done:
	case <-time.After(time.Minute):
		d.Kill()
	}
}

// Kill kills the engine, like a crash. Its containers keep running until it is started again.
func (d *Daemon) Kill() {
	_ = d.cmd.Process.Kill() // the process may have exited
	<-d.done
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for running(d.dir, "containerd") { // the kernel kills containerd shortly after the engine
		<-tick.C
	}
}

// Restart restarts a stopped engine with its existing data.
func (d *Daemon) Restart(t testing.TB) {
	t.Helper()
	if err := d.launch(nil); err != nil {
		t.Fatal(err)
	}
}

// MoveRoot stops the engine, and starts it with a copy of its data root. The previous data root remains.
func (d *Daemon) MoveRoot(t testing.TB) {
	t.Helper()
	d.Stop()
	root := &d.args[slices.Index(d.args, "--data-root")+1]
	old := *root
	// Existing containers start only if it is on a shared mount, as it is with systemd.
	if out, err := exec.Command("sh", "-c", `cp -a "$0" "$0"2 && mount --bind --make-shared "$0" "$0"`, old).CombinedOutput(); err != nil {
		t.Fatalf("copy the data root: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", old).Run() }) // removing the engine's directory reports a mount that remains
	*root += "2"
	d.Restart(t)
}

// Upgrade stops the engine, and starts that of a Debian release with its data; see StartRelease.
func (d *Daemon) Upgrade(t testing.TB, release string) {
	t.Helper()
	d.Stop()
	d.use(engineOf(t, release))
	d.Restart(t)
}

// use selects the engine's programs in the directory system, unless that is "".
func (d *Daemon) use(system string) {
	if system != "" {
		d.path = filepath.Join(system, "usr/sbin") + ":" + filepath.Join(system, "usr/bin") + ":" + d.path
	}
}

// remove stops the engine and removes its files.
func (d *Daemon) remove(t testing.TB) {
	if d.cmd != nil && d.cmd.Process != nil {
		d.Stop()
	}
	err := removeLeftovers(d.dir)
	if d.disk != nil {
		d.disk.Unmount(t)
	}
	if err := errors.Join(err, d.own.Remove()); err != nil {
		t.Error(err)
	}
}
