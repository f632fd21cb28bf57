package containers

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/daemon"
)

// eventDelay is how long the event of a container's exit may take to arrive.
const eventDelay = 3 * time.Second

// finishers tracks the containers that may finish; see fsm.Compose.MayFinish. A container that this process has not tracked never
// counts as finished. The zero value is ready to use.
type finishers struct {
	mu sync.Mutex
	by map[daemon.Part]finisher
}

type finisher struct {
	id       string
	pid      int
	listened bool // whether any container of the part has listened on a port
}

// ObserveFinisher tracks a container that may finish, and records whether it listens on a port.
func (sv *Supervisor) ObserveFinisher(p daemon.Part, c container.InspectResponse) {
	f, listens := &sv.finishers, len(Sockets(c).Ports()) > 0
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.by == nil {
		f.by = map[daemon.Part]finisher{}
	}
	f.by[p] = finisher{id: c.ID, pid: c.State.Pid, listened: listens || f.by[p].listened}
}

// sample checks which of the containers have begun to listen.
func (f *finishers) sample() {
	f.mu.Lock()
	all := maps.Clone(f.by)
	f.mu.Unlock()
	for p, x := range all {
		if x.listened || len(socketsOf(x.id, x.pid).Ports()) == 0 {
			continue
		}
		f.mu.Lock()
		if now, ok := f.by[p]; ok {
			now.listened = true
			f.by[p] = now
		}
		f.mu.Unlock()
	}
}

func (f *finishers) forget(p daemon.Part) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.by, p)
}

// Finished reports whether a tracked container never listened on a port, and has exited with code 0 without being sent a signal.
func (sv *Supervisor) Finished(ctx context.Context, p daemon.Part, c container.InspectResponse) bool {
	sv.finishers.mu.Lock()
	x := sv.finishers.by[p]
	sv.finishers.mu.Unlock()
	started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if err != nil || x.id != c.ID || x.listened || !daemon.Ended(c.State) || c.State.ExitCode != 0 {
		return false
	}
	ended, _ := time.Parse(time.RFC3339Nano, c.State.FinishedAt) // if it is invalid, nothing is awaited
	for {
		if exit := sv.exits.of(c.ID); exit.died.After(started) {
			return exit.signaled.Before(started)
		}
		if time.Since(ended).Abs() > eventDelay { // the event stream of a busy engine lags behind
			died, signaled, err := sv.pastExit(ctx, c)
			return err == nil && died && !signaled
		}
		if backoff.For(ctx, 10*time.Millisecond) != nil {
			return false
		}
	}
}

// Failure returns why a task that has ended did not succeed, or "" if it did. A task that was sent a signal, as by docker stop,
// may exit with code 0 before its work is done. So may a shell pipeline of which the kernel has killed a part.
func (sv *Supervisor) Failure(ctx context.Context, c container.InspectResponse) (string, error) {
	if c.State.ExitCode != 0 {
		return DescribeExit(strconv.Itoa(c.State.ExitCode), c.State.OOMKilled), nil
	}
	if c.State.OOMKilled {
		return "one of the container's processes was killed because it ran out of memory", nil
	}
	died, signaled, err := sv.pastExit(ctx, c)
	switch {
	case signaled:
		return "container was interrupted by a signal, for example from docker stop", nil
	case err != nil || died:
		return "", err
	}
	if restarted, err := sv.restartedAfter(ctx, c); err != nil || !restarted {
		return "", err
	}
	return "container may have been interrupted by a restart of the Docker engine or the machine", nil
}

// restartedAfter reports whether the engine has started since an exit of the container that this process has not observed. An engine
// signals its containers when it shuts down, and forgets those events. It creates its default network again when it starts.
func (sv *Supervisor) restartedAfter(ctx context.Context, c container.InspectResponse) (bool, error) {
	started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	if err != nil || sv.exits.of(c.ID).died.After(started) {
		return false, nil
	}
	bridge, err := daemon.Query(ctx, sv.Client, "inspect the default network", func(ctx context.Context) (network.Inspect, error) {
		return sv.API.NetworkInspect(ctx, network.NetworkBridge, network.InspectOptions{})
	})
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	return bridge.Created.After(started), err
}

// pastExit reports whether the engine's recent events have a container's exit since its last start, and whether the engine has sent it
// a signal. Those events include the ones that this process has not received, and sv.exits has the signals that the engine has dropped.
func (sv *Supervisor) pastExit(ctx context.Context, c container.InspectResponse) (died, signaled bool, err error) {
	if started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt); err == nil && sv.exits.of(c.ID).signaled.After(started) {
		return false, true, nil
	}
	now, err := sv.EngineTime(ctx)
	if err != nil {
		return false, false, err
	}
	args := filters.NewArgs(filters.Arg("container", c.ID), filters.Arg("event", string(events.ActionKill)), filters.Arg("event", string(events.ActionDie)))
	err = sv.PastEvents(ctx, sv.Limits.Call, events.ListOptions{Since: c.State.StartedAt, Until: now, Filters: args}, func(m events.Message) {
		died, signaled = died || m.Action == events.ActionDie, signaled || m.Action == events.ActionKill
	})
	return died, signaled, err
}
