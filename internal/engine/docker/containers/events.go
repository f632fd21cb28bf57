package containers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

const (
	firstReconnect = 100 * time.Millisecond
	maxReconnect   = 3 * time.Second
	// heartbeat is the interval for pinging the engine. The event stream of a hung engine just goes silent.
	heartbeat = 5 * time.Second
)

// Watch calls notify for each change, one at a time, until ctx is done. It also invalidates cached endpoints, so that no
// request goes to a port that another container has taken over.
func (sv *Supervisor) Watch(ctx context.Context, notify func(engine.Change)) {
	lost := "" // why the event stream failed
	for pause := firstReconnect; ctx.Err() == nil; pause = min(2*pause, maxReconnect) {
		err := sv.listen(ctx, func() {
			pause = firstReconnect
			if lost != "" {
				notify(engine.Change{All: true, Recovered: true, Description: "the Docker engine has recovered"})
			}
			lost = ""
		}, notify)
		if ctx.Err() != nil {
			break
		}
		sv.invalidateEndpoints()
		if lost == "" {
			lost = err.Error()
			sv.Config.Logger.Warn("lost the Docker engine's event stream", "error", err)
			notify(engine.Change{All: true, Description: "the Docker engine is unreachable: " + lost})
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	sv.inspections.watch(false)
}

// listen forwards events until the stream fails. It calls began once the stream is connected.
func (sv *Supervisor) listen(ctx context.Context, began func(), notify func(engine.Change)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	args := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)), filters.Arg("type", string(events.NetworkEventType)))
	for _, a := range []events.Action{events.ActionDie, events.ActionOOM, events.ActionDestroy, events.ActionStop, events.ActionPause, events.ActionUnPause,
		events.ActionStart, events.ActionKill, events.ActionHealthStatus, events.ActionRename, events.ActionConnect, events.ActionDisconnect} {
		args.Add("event", string(a))
	}
	messages, failed := sv.API.Events(ctx, events.ListOptions{Filters: args})
	if err := sv.Ping(ctx); err != nil {
		return err
	}
	if err := sv.replayExits(ctx); err != nil {
		sv.Config.Logger.Debug("cannot read earlier container exit events", "error", err)
	}
	sv.inspections.watch(true)
	defer sv.inspections.watch(false)
	began()
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		select {
		case m := <-messages:
			if c, ok := sv.changed(ctx, m); ok {
				notify(c)
			}
		case err := <-failed:
			if err == nil {
				err = errors.New("the event stream ended")
			}
			return daemon.WrapError("watch the Docker engine's events", err)
		case <-tick.C:
			sv.finishers.sample()
			if err := sv.Ping(ctx); err != nil {
				return err
			}
		}
	}
}

// changed converts an event to a Change. It returns false for other owners' containers and for events that need no
// check.
func (sv *Supervisor) changed(ctx context.Context, m events.Message) (engine.Change, bool) {
	id, labels := m.Actor.ID, m.Actor.Attributes
	image := labels["image"] // the image reference that the container was created with; for Kontiki's containers, the image ID
	if m.Type == events.NetworkEventType {
		id = labels["container"]
		c, err := sv.InspectContainer(ctx, id)
		if err != nil {
			return engine.Change{}, false // if the container was removed, a separate event reports that
		}
		labels, image = c.Config.Labels, c.Image
	}
	p, ours := sv.partOf(labels, image)
	// A restarted engine no longer has the signal with which it has interrupted a job.
	if m.Type == events.ContainerEventType && (ours || p.Role == daemon.RoleJob) {
		sv.exits.note(m)
	}
	if !ours {
		return engine.Change{}, false
	}
	sv.inspections.forget(id)
	action := string(m.Action)
	// Starts need no notification, because the code that started the container checks its health. A signal changes nothing yet.
	if m.Action == events.ActionStart || m.Action == events.ActionKill || m.Action == events.ActionConnect {
		return engine.Change{}, false
	}
	switch m.Action {
	case events.ActionDie, events.ActionStop, events.ActionDestroy, events.ActionDisconnect:
		sv.InvalidateEndpoint(p)
	}
	return engine.Change{Project: p.Project, Deployment: p.Deployment, Description: strings.TrimSpace(action), OutOfMemory: m.Action == events.ActionOOM}, true
}

// partOf returns the server or application with these labels and image, and whether this node owns it.
func (sv *Supervisor) partOf(labels map[string]string, image string) (daemon.Part, bool) {
	p := daemon.Part{Role: labels[daemon.LabelRole], Project: labels[daemon.LabelProject], Deployment: labels[daemon.LabelDeployment]}
	if p.Role != daemon.RoleStatic && p.Role != daemon.RoleApp || p.Role == daemon.RoleApp && p.Deployment == "" {
		return p, false
	}
	return p, sv.Owns(labels, image, p)
}

// InvalidateEndpoint invalidates the part's cached endpoint.
func (sv *Supervisor) InvalidateEndpoint(p daemon.Part) {
	sv.mu.Lock()
	cache := sv.endpoints[p]
	sv.mu.Unlock()
	if cache != nil {
		cache.forget()
	}
}

func (sv *Supervisor) invalidateEndpoints() {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	for _, cache := range sv.endpoints {
		cache.forget()
	}
}

// exits remembers how containers last exited, from the engine's events. Inspecting a container is not enough: the engine clears
// the exit code when its restart policy starts the container again, 100 ms later. The zero value is ready to use.
type exits struct {
	mu sync.Mutex
	by map[string]containerExit // keyed by container ID
}

type containerExit struct {
	code     string
	oom      bool
	lastOOM  time.Time // when the kernel last killed one of its processes, which it may have survived
	died     time.Time
	signaled time.Time // when the engine last sent it a signal, as it does to stop it
}

// oomDelay is how long after the kernel has killed one of its processes a container's exit is attributed to that.
const oomDelay = time.Minute

// note records an event of one of this node's containers.
func (x *exits) note(m events.Message) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.by == nil {
		x.by = map[string]containerExit{}
	}
	switch last := x.by[m.Actor.ID]; m.Action {
	case events.ActionOOM:
		last.lastOOM = time.Unix(0, m.TimeNano)
		x.by[m.Actor.ID] = last
	case events.ActionKill:
		last.signaled = time.Unix(0, m.TimeNano)
		x.by[m.Actor.ID] = last
	case events.ActionDie:
		died := time.Unix(0, m.TimeNano)
		if died.Equal(last.died) { // replayExits repeats events
			return
		}
		last.code, last.oom, last.died = m.Actor.Attributes["exitCode"], last.lastOOM.After(last.died) && died.Sub(last.lastOOM) < oomDelay, died
		x.by[m.Actor.ID] = last
	case events.ActionDestroy:
		delete(x.by, m.Actor.ID)
	}
}

func (x *exits) of(id string) containerExit {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.by[id]
}

// last describes the container's last exit, or returns "" if none is known.
func (x *exits) last(id string) string {
	if last := x.of(id); last.code != "" {
		return DescribeExit(last.code, last.oom)
	}
	return ""
}

// DescribeExit describes a container's exit for users.
func DescribeExit(code string, oom bool) string {
	text := "container exited with code " + code
	if oom && code != "0" && code != "143" { // Docker also reports a kill that the container has survived
		text += ": " + outOfMemory
	}
	return text
}

const outOfMemory = "it used more memory than its limit (resources.memory), or than its node had free"

// LastKill returns when the kernel last killed a process of a container, by the engine's clock, or the zero time.
func (sv *Supervisor) LastKill(ctx context.Context, id string) (time.Time, error) {
	now, err := sv.EngineTime(ctx)
	if err != nil {
		return time.Time{}, err
	}
	var last time.Time // the engine keeps few events, and the event stream may lag behind
	args := filters.NewArgs(filters.Arg("container", id), filters.Arg("event", string(events.ActionOOM)))
	err = sv.PastEvents(ctx, sv.Limits.Call, events.ListOptions{Since: "1", Until: now, Filters: args}, func(m events.Message) { last = time.Unix(0, m.TimeNano) })
	return slices.MaxFunc([]time.Time{last, sv.exits.of(id).lastOOM}, time.Time.Compare), err
}

// replayExits reads the exits that the engine still has in its event buffer: they may have happened while this node was not
// listening.
func (sv *Supervisor) replayExits(ctx context.Context) error {
	args := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)))
	for _, a := range []events.Action{events.ActionDie, events.ActionOOM, events.ActionKill, events.ActionDestroy} {
		args.Add("event", string(a))
	}
	return sv.PastEvents(ctx, sv.Limits.Ping, events.ListOptions{Since: "1", Until: time.Now().Format(time.RFC3339Nano), Filters: args}, func(m events.Message) {
		if _, ours := sv.partOf(m.Actor.Attributes, m.Actor.Attributes["image"]); ours {
			sv.exits.note(m)
		}
	})
}
