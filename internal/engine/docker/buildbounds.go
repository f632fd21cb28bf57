package docker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/agent"
)

const (
	buildPeriod = 100_000               // microseconds, of which a build's steps get a share
	boundsEvery = 20 * time.Millisecond // how often steps without bounds are looked for
)

// bounds are what a step of a build may use. BuildKit of 2026 sets them itself; for an engine with an earlier one the node does,
// in the control group that the engine makes for each step. They are ours by what only our steps' host names begin with.
type bounds struct {
	root   string // of the control groups, usually /sys/fs/cgroup
	proc   string // usually /proc
	host   string // what the steps' host names begin with
	memory int64  // bytes
	quota  int64  // microseconds of processor time in a buildPeriod
}

func (e *Engine) bounds() bounds {
	// A build leaves half of the machine to what serves.
	return bounds{root: "/sys/fs/cgroup", proc: "/proc", host: "build-" + e.clusterMark(), memory: e.cfg.BuildMemory, quota: buildPeriod * int64(runtime.NumCPU()) / 2}
}

// stepHost is the host name of the steps of a project's builds. It begins as bounds knows those of all projects.
func (e *Engine) stepHost(b agent.Build) string {
	sum := sha256.Sum256([]byte(e.cacheScope(b)))
	return e.bounds().host + "-" + hex.EncodeToString(sum[:8])
}

// options are the same for a BuildKit that knows of them.
func (b bounds) options() map[string]string {
	return map[string]string{"memory": fmt.Sprint(b.memory), "memswap": fmt.Sprint(b.memory),
		"cpuperiod": fmt.Sprint(buildPeriod), "cpuquota": fmt.Sprint(b.quota)}
}

// possible reports why this process cannot set bounds, nil when it can.
func (b bounds) possible() error {
	_, memory, _ := b.hierarchies()
	if err := unix.Access(memory, unix.W_OK); err != nil {
		return fmt.Errorf("write to %s: %w", memory, err)
	}
	return nil
}

// hierarchies gives where the groups for memory and processors are: one place, or in version 1 two.
func (b bounds) hierarchies() (unified bool, memory, cpu string) {
	if _, err := os.Stat(filepath.Join(b.root, "cgroup.controllers")); err == nil {
		return true, b.root, b.root
	}
	return false, filepath.Join(b.root, "memory"), filepath.Join(b.root, "cpu")
}

// keep sets them on every step that begins, until the context ends.
func (b bounds) keep(ctx context.Context) {
	tick := time.NewTicker(boundsEvery)
	defer tick.Stop()
	done := map[string]bool{} // by path of the group
	for {
		b.look(done)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// look goes through the groups of steps. An engine puts them below a parent of its own, or, with systemd, beside one another.
func (b bounds) look(done map[string]bool) {
	_, memory, _ := b.hierarchies()
	for _, pattern := range []string{"buildkit/*", "*/buildkit/*", "*.slice:docker:*"} {
		found, _ := filepath.Glob(filepath.Join(memory, pattern)) // the patterns are good
		for _, dir := range found {
			rel, err := filepath.Rel(memory, dir)
			if err != nil || done[rel] {
				continue
			}
			if ours, known := b.ours(dir); known && !ours || ours && b.set(rel) {
				done[rel] = true
			}
		}
	}
}

// ours reports whether a step of ours runs in a group. It is not known while the step is being made.
func (b bounds) ours(dir string) (ours, known bool) {
	procs, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return false, false
	}
	for id := range bytes.FieldsSeq(procs) {
		hosts, err := os.ReadFile(filepath.Join(b.proc, string(id), "root/etc/hosts"))
		if err != nil {
			continue
		}
		if bytes.Contains(hosts, []byte(b.host)) {
			return true, true
		}
		known = bytes.Contains(hosts, []byte("buildkitsandbox"))
	}
	return false, known
}

// set gives a step its bounds, and reports whether it has them. One that has taken more already is ended.
func (b bounds) set(group string) bool {
	unified, memory, cpu := b.hierarchies()
	values := []struct{ file, value string }{
		{filepath.Join(cpu, group, "cpu.cfs_period_us"), strconv.Itoa(buildPeriod)},
		{filepath.Join(cpu, group, "cpu.cfs_quota_us"), fmt.Sprint(b.quota)},
		{filepath.Join(memory, group, "memory.limit_in_bytes"), fmt.Sprint(b.memory)},
		{filepath.Join(memory, group, "memory.memsw.limit_in_bytes"), fmt.Sprint(b.memory)}, // not there without swap
	}
	if unified {
		b.enable(group)
		values = []struct{ file, value string }{
			{filepath.Join(cpu, group, "cpu.max"), fmt.Sprintf("%d %d", b.quota, buildPeriod)},
			{filepath.Join(memory, group, "memory.max"), fmt.Sprint(b.memory)},
			{filepath.Join(memory, group, "memory.swap.max"), "0"}, // not there without swap
		}
	}
	all := true
	for _, v := range values {
		switch err := write(v.file, v.value); {
		case errors.Is(err, unix.EBUSY):
			_ = write(filepath.Join(memory, group, "cgroup.kill"), "1") // there is none in version 1
			b.end(filepath.Join(memory, group))
		case errors.Is(err, fs.ErrNotExist) && strings.Contains(filepath.Base(v.file), "sw"):
		case err != nil:
			all = false
		}
	}
	return all
}

// enable has the groups on the way to one count memory and processor time.
func (b bounds) enable(group string) {
	dir := b.root
	for part := range strings.SplitSeq(filepath.Dir(group), "/") {
		for _, controller := range []string{"+cpu", "+memory"} {
			_ = write(filepath.Join(dir, "cgroup.subtree_control"), controller) // what that is missing for, set tells
		}
		dir = filepath.Join(dir, part)
	}
	for _, controller := range []string{"+cpu", "+memory"} {
		_ = write(filepath.Join(dir, "cgroup.subtree_control"), controller)
	}
}

// end kills what runs in a group.
func (b bounds) end(dir string) {
	procs, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs")) // none: it has ended
	for id := range bytes.FieldsSeq(procs) {
		if n, err := strconv.Atoi(string(id)); err == nil && n > 1 {
			_ = unix.Kill(n, unix.SIGKILL) // it may have ended
		}
	}
}

// write writes to a file that is there.
func write(file, value string) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
