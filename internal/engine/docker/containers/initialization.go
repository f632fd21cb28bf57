package containers

import (
	"context"
	"strconv"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/daemon"
)

const (
	// initializationLimit is how long after its start a database's container may delay its stop.
	initializationLimit    = time.Minute
	initializationInterval = 200 * time.Millisecond
)

// AwaitServer delays the stop of a database's container until its entrypoint script has started the server. Such a script
// either loses the stop signal, so that the server is killed after the grace period, or exits with a partly initialized data
// directory, which the next container takes for a complete one. It returns an error only if ctx is done.
func (sv *Supervisor) AwaitServer(ctx context.Context, c container.InspectResponse) error {
	started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if labels := c.Config.Labels; err != nil || !c.State.Running || labels[daemon.LabelDatabase] == "" || labels[daemon.LabelTask] != "" {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, initializationLimit-max(0, time.Since(started)))
	defer cancel()
	// Require two observations in a row, because a script briefly becomes other programs, such as gosu.
	for before := false; limited.Err() == nil; _ = backoff.For(limited, initializationInterval) {
		top, err := daemon.Query(limited, sv.Client, "list the processes of container "+c.ID, func(ctx context.Context) (container.TopResponse, error) {
			return sv.API.ContainerTop(ctx, c.ID, []string{"-o", "pid,ppid,caught,blocked,ignored"})
		})
		now := handlesTermination(top.Processes, c.State.Pid, c.HostConfig.Init != nil && *c.HostConfig.Init)
		if err != nil || before && now { // the container has exited, or the engine cannot list processes
			break
		}
		before = now
	}
	return ctx.Err()
}

// handlesTermination reports whether the main process, or with an init process each of its children, has set up SIGTERM.
// Database servers do, whatever their stop signal is, and shells do not. A row has a PID, its parent and three signal masks.
func handlesTermination(processes [][]string, pid int, init bool) bool {
	for _, p := range processes {
		if len(p) != 5 || !init && p[0] != strconv.Itoa(pid) || init && p[1] != strconv.Itoa(pid) {
			continue
		}
		var signals uint64
		for _, text := range p[2:] {
			mask, err := strconv.ParseUint(text, 16, 64)
			if err != nil {
				return true // an unknown format must not delay every stop
			}
			signals |= mask
		}
		if signals&(1<<(syscall.SIGTERM-1)) == 0 {
			return false
		}
	}
	return true
}
