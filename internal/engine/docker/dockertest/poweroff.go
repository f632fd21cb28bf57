package dockertest

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// PowerOff kills the engine and all of its containers, including paused ones, as a power failure would. It does not discard
// writes that have yet to reach the disk; see Disk. PowerOn starts the engine again.
func (d *Daemon) PowerOff() {
	d.Kill()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for pids := processesOf(d.dir); len(pids) > 0; pids = processesOf(d.dir) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
		}
		// With cgroup v1, a paused process exits only when it is resumed.
		containers, _ := os.ReadDir(filepath.Join(d.dir, "data", "containers")) // absent if it never ran a container
		for _, c := range containers {
			_ = os.WriteFile(filepath.Join("/sys/fs/cgroup/freezer/docker", c.Name(), "freezer.state"), []byte("THAWED"), 0) // absent unless it runs
		}
		<-tick.C
	}
}

// PowerOn starts the engine of a host after PowerOff. As after a boot, the host has no firewall rules, and only its own interfaces.
// The former containers' interfaces would still respond to their addresses.
func (d *Daemon) PowerOn(t testing.TB) {
	t.Helper()
	d.in.Run(t, "", "nft", "flush ruleset")
	for line := range strings.Lines(d.in.Run(t, "", "ip", "-brief", "link")) {
		if name, _, _ := strings.Cut(strings.Fields(line)[0], "@"); name != "lo" && name != "eth0" {
			d.in.Run(t, "", "sh", "-c", `ip link delete "$0" || true`, name) // it may have gone with its peer
		}
	}
	d.Restart(t)
}
