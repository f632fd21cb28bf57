package docker

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"kontiki/internal/engine"
)

const (
	firstReconnect = 100 * time.Millisecond
	mostReconnect  = 3 * time.Second
	// heartbeat is how often the engine is asked whether it still answers: of one that hangs the stream of events only
	// falls silent.
	heartbeat = 5 * time.Second
)

// Watch tells of changes until ctx ends, one at a time. Where containers were is forgotten with what happens to them, so
// that nobody is sent to a port that is another container's by now.
func (e *Engine) Watch(ctx context.Context, tell func(engine.Change)) {
	lost := "" // why the engine could not be listened to
	for pause := firstReconnect; ctx.Err() == nil; pause = min(2*pause, mostReconnect) {
		err := e.listen(ctx, func() {
			pause = firstReconnect
			if lost != "" {
				tell(engine.Change{All: true, Back: true, What: "the engine answers again"})
			}
			lost = ""
		}, tell)
		if ctx.Err() != nil {
			break
		}
		e.forgetPlaces()
		if lost == "" {
			lost = err.Error()
			e.cfg.Logger.Warn("the node receives no events from its Docker engine", "node", e.cfg.NodeID, "error", err)
			tell(engine.Change{All: true, What: "the engine cannot be reached: " + lost})
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	e.looks.watch(false)
}

// listen passes events on until the stream breaks; began is called when it stands.
func (e *Engine) listen(ctx context.Context, began func(), tell func(engine.Change)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	args := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)), filters.Arg("type", string(events.NetworkEventType)))
	for _, a := range []events.Action{events.ActionDie, events.ActionOOM, events.ActionDestroy, events.ActionStop, events.ActionPause, events.ActionUnPause,
		events.ActionStart, events.ActionHealthStatus, events.ActionRename, events.ActionConnect, events.ActionDisconnect} {
		args.Add("event", string(a))
	}
	messages, failed := e.api.Events(ctx, events.ListOptions{Filters: args})
	if err := e.ping(ctx); err != nil {
		return err
	}
	if err := e.replayExits(ctx); err != nil {
		e.cfg.Logger.Debug("earlier exits of containers are not known", "node", e.cfg.NodeID, "error", err)
	}
	e.looks.watch(true)
	defer e.looks.watch(false)
	began()
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		select {
		case m := <-messages:
			if c, ok := e.changed(ctx, m); ok {
				tell(c)
			}
		case err := <-failed:
			if err == nil {
				err = errors.New("the stream of events has ended")
			}
			return engineFailed("listen to the engine's events", err)
		case <-tick.C:
			if err := e.ping(ctx); err != nil {
				return err
			}
		}
	}
}

func (e *Engine) ping(ctx context.Context) error {
	return call(ctx, e.limits.ping, "reach the Docker engine at "+e.api.DaemonHost(), func(ctx context.Context) error {
		_, err := e.api.Ping(ctx)
		return err
	})
}

// changed says what an event means for us; false for what is not ours, and for what is no reason to look.
func (e *Engine) changed(ctx context.Context, m events.Message) (engine.Change, bool) {
	id, labels := m.Actor.ID, m.Actor.Attributes
	image := labels["image"] // as it was named when the container was made: ours by ID
	if m.Type == events.NetworkEventType {
		id = labels["container"]
		c, err := e.inspect(ctx, id)
		if err != nil {
			return engine.Change{}, false // one that is removed is told of by itself
		}
		labels, image = c.Config.Labels, c.Image
	}
	p, ours := e.partOf(labels, image)
	if !ours {
		return engine.Change{}, false
	}
	if m.Type == events.ContainerEventType {
		e.exits.note(m)
	}
	e.looks.forget(id)
	action := string(m.Action)
	if m.Action == events.ActionStart || m.Action == events.ActionConnect { // noted only: who started it knows
		return engine.Change{}, false
	}
	switch m.Action {
	case events.ActionDie, events.ActionStop, events.ActionDestroy, events.ActionDisconnect:
		e.misplace(p)
	}
	return engine.Change{Project: p.project, Deployment: p.deployment, What: strings.TrimSpace(action)}, true
}

// partOf tells which server or application has these labels and that image.
func (e *Engine) partOf(labels map[string]string, image string) (part, bool) {
	p := part{role: labels[labelRole], project: labels[labelProject], deployment: labels[labelDeployment]}
	if p.role != roleStatic && p.role != roleApp || p.role == roleApp && p.deployment == "" {
		return p, false
	}
	return p, e.owned(labels, image, p)
}

// misplace has the engine asked again where the part is, unless it is known since.
func (e *Engine) misplace(p part) {
	e.mu.Lock()
	t := e.parts[p]
	e.mu.Unlock()
	if t != nil {
		t.place.forget()
	}
}

func (e *Engine) forgetPlaces() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, t := range e.parts {
		t.place.forget()
	}
}
