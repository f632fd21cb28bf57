package docker

import (
	"context"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
)

// exits remembers how containers last exited, from the engine's events. Inspecting a container is not enough: the engine clears
// the exit code when its restart policy starts the container again, 100 ms later. The zero value is ready to use.
type exits struct {
	mu sync.Mutex
	by map[string]containerExit // keyed by container ID
}

type containerExit struct {
	code       string
	oom        bool
	oomPending bool // an oom event has arrived, but its die event has not
}

// note records an event of one of this node's containers.
func (x *exits) note(m events.Message) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.by == nil {
		x.by = map[string]containerExit{}
	}
	switch last := x.by[m.Actor.ID]; m.Action {
	case events.ActionOOM:
		last.oomPending = true
		x.by[m.Actor.ID] = last
	case events.ActionDie:
		x.by[m.Actor.ID] = containerExit{code: m.Actor.Attributes["exitCode"], oom: last.oomPending}
	case events.ActionDestroy:
		delete(x.by, m.Actor.ID)
	}
}

// last describes the container's last exit, or returns "" if none is known.
func (x *exits) last(id string) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if last := x.by[id]; last.code != "" {
		return describeExit(last.code, last.oom)
	}
	return ""
}

func describeExit(code string, oom bool) string {
	text := "container exited with code " + code
	if oom {
		text += ": it used more memory than its limit (resources.memory)"
	}
	return text
}

// replayExits reads the exits that the engine still has in its event buffer: they may have happened while this node was not
// listening.
func (e *Engine) replayExits(ctx context.Context) error {
	args := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)))
	for _, a := range []events.Action{events.ActionDie, events.ActionOOM, events.ActionDestroy} {
		args.Add("event", string(a))
	}
	return e.pastEvents(ctx, e.limits.ping, events.ListOptions{Since: "1", Until: time.Now().Format(time.RFC3339Nano), Filters: args}, func(m events.Message) {
		if _, ours := e.partOf(m.Actor.Attributes, m.Actor.Attributes["image"]); ours {
			e.exits.note(m)
		}
	})
}
