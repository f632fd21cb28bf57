package soak

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine/docker/volumes"
)

// process is the main process of an application's container.
type process struct {
	pid               int
	application, role string
	node              string
	settings          string // see settingsOf
	started           instant
}

func (p process) String() string {
	return fmt.Sprintf("%s/%s on %s (PID %d, started at %s, %s)", p.application, p.role, p.node, p.pid, p.started, p.settings)
}

// isMember reports whether the process supervises a member of a replicated database.
func (p process) isMember() bool { return p.settings == string(fsm.PostgresReplicated) }

// exclusive returns a name that the process shares with those that must not run at the same time, or "".
func (p process) exclusive() string {
	switch {
	case p.isMember(): // the acknowledged writes show whether two were the primary
	case p.application == wiki && (p.role == "web" || p.role == "migrate"): // both write to the uploads
		return wiki
	case slices.Contains([]string{"db", "files", "sidecar", "archive"}, p.role):
		return p.application + "/" + p.role
	}
	return ""
}

// processTable finds the applications' processes in /proc. It depends on neither Kontiki nor Docker, so it also sees a
// machine that is partitioned or whose engine is down.
type processTable struct {
	machines []*machine

	mu      sync.Mutex
	running map[int]process
	foreign map[int]bool
}

func procFile(pid int, name string) []byte {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name)) // the process may have exited
	return b
}

func statusField(pid int, name string) string {
	_, rest, _ := strings.Cut(string(procFile(pid, "status")), "\n"+name+":\t")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// supervisorLine begins the command line of an added database's main process.
const supervisorLine = volumes.SupervisorPath + "\x00" + supervisor.Command + "\x00run\x00"

func runsProgram(pid int) bool {
	line := string(procFile(pid, "cmdline"))
	return strings.HasPrefix(line, "/app\x00") || strings.HasPrefix(line, supervisorLine)
}

// alive reports whether a process can still run. With cgroup v1, one that is killed while it is paused stays listed.
func alive(pid int) bool {
	pending, _ := strconv.ParseUint(statusField(pid, "ShdPnd"), 16, 64) // 0 if the process has exited
	return runsProgram(pid) && pending&(1<<(syscall.SIGKILL-1)) == 0
}

// list returns the running processes, oldest first. All of them were running at one instant, because they are checked after
// the newest has been found.
func (t *processTable) list() (all []process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entries, _ := os.ReadDir("/proc") // without it, no application is ever seen to start
	foreign := map[int]bool{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if _, known := t.running[pid]; err != nil || known {
			continue
		}
		foreign[pid] = t.foreign[pid] || !t.identify(pid)
	}
	t.foreign = foreign
	for pid, p := range t.running {
		if alive(pid) {
			all = append(all, p)
		} else {
			delete(t.running, pid)
		}
	}
	slices.SortFunc(all, func(a, b process) int { return int(a.started - b.started) })
	return all
}

// identify adds a process to the table if it is an application's. It returns false if the process can never become one.
func (t *processTable) identify(pid int) bool {
	if !runsProgram(pid) {
		return strings.HasPrefix(statusField(pid, "NSpid"), fmt.Sprint(pid, "\t")) // a container's process may have yet to execute the program
	}
	args := strings.Split(string(procFile(pid, "cmdline")), "\x00")
	parent, _ := strconv.Atoi(statusField(pid, "PPid")) // 0 if the process has exited
	if len(args) < 2 || args[1] == "check" || args[1] == "report" || parent == 0 || runsProgram(parent) {
		return false
	}
	env := map[string]string{}
	for entry := range strings.SplitSeq(string(procFile(pid, "environ")), "\x00") {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	p := process{pid, env["APP"], args[1], "", settingsOf(env["VERSION"], env["TUNING"], env["GREETING"], env["ARCHIVE"], env["FAIL"]), now()}
	if args[1] == supervisor.Command {
		p.application, p.role, p.settings = bank, "db", env[supervisor.ModeVariable]
	}
	mounts := string(procFile(pid, "mountinfo"))
	for _, m := range t.machines {
		if p.node = m.Name; p.application != "" && strings.Contains(mounts, filepath.Base(filepath.Dir(m.engine.Host))+"/") {
			t.running[pid] = p
		}
	}
	return true
}

// of returns the running processes of an application.
func (t *processTable) of(a *application) []process {
	return slices.DeleteFunc(t.list(), func(p process) bool { return p.application != a.name })
}

// watchWriters reports two processes that run at the same time although only one may write to their data.
func (r *run) watchWriters(ctx context.Context) {
	for backoff.For(ctx, 200*time.Millisecond) == nil {
		all := r.processes.list()
		for i, p := range all {
			for _, older := range all[:i] {
				if p.exclusive() != "" && p.exclusive() == older.exclusive() && (p.node == older.node || !r.abandoned(p) && !r.abandoned(older)) {
					r.violation("two writers: %s and %s", older, p)
					return
				}
			}
		}
	}
}

// abandonment is an application's data on a node that no longer counts.
type abandonment struct{ application, node string }

// abandon records that the user has given up an application's data on a machine that is off, by failing over manually or
// deleting the project. When the machine boots, Docker may start the old containers until the node has reached the leader.
func (r *run) abandon(a *application, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.step.abandoned[abandonment{a.name, node}] = 0
}

// caughtUp records that a node has returned and knows what was abandoned, so that the processes it starts from now on count again.
func (r *run) caughtUp(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, until := range r.step.abandoned {
		if key.node == node && until == 0 {
			r.step.abandoned[key] = now()
		}
	}
}

// setEmpty records the application, if any, whose first deployment is in progress and has no data yet. If its machine fails, that
// deployment continues on another with a new volume, so the first one is abandoned.
func (r *run) setEmpty(a *application) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.step.empty = a
}

func (r *run) abandoned(p process) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	until, found := r.step.abandoned[abandonment{p.application, p.node}]
	return found && (until == 0 || p.started < until)
}
