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
	maxReconnect   = 3 * time.Second
	// heartbeat is the interval for pinging the engine. The event stream of a hung engine just goes silent.
	heartbeat = 5 * time.Second
)

// Watch calls notify for each change, one at a time, until ctx is done. It also invalidates cached endpoints, so that no
// request goes to a port that another container has taken over.
func (e *Engine) Watch(ctx context.Context, notify func(engine.Change)) {
	lost := "" // why the event stream failed
	for pause := firstReconnect; ctx.Err() == nil; pause = min(2*pause, maxReconnect) {
		err := e.listen(ctx, func() {
			pause = firstReconnect
			if lost != "" {
				notify(engine.Change{All: true, Recovered: true, Description: "the Docker engine has recovered"})
			}
			lost = ""
		}, notify)
		if ctx.Err() != nil {
			break
		}
		e.invalidateEndpoints()
		if lost == "" {
			lost = err.Error()
			e.cfg.Logger.Warn("lost the Docker engine's event stream", "error", err)
			notify(engine.Change{All: true, Description: "the Docker engine is unreachable: " + lost})
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	e.inspections.watch(false)
}

// listen forwards events until the stream fails. It calls began once the stream is connected.
func (e *Engine) listen(ctx context.Context, began func(), notify func(engine.Change)) error {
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
		e.cfg.Logger.Debug("cannot read earlier container exit events", "error", err)
	}
	e.inspections.watch(true)
	defer e.inspections.watch(false)
	began()
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		select {
		case m := <-messages:
			if c, ok := e.changed(ctx, m); ok {
				notify(c)
			}
		case err := <-failed:
			if err == nil {
				err = errors.New("the event stream ended")
			}
			return engineFailed("watch the Docker engine's events", err)
		case <-tick.C:
			if err := e.ping(ctx); err != nil {
				return err
			}
		}
	}
}

func (e *Engine) ping(ctx context.Context) error {
	return callWithin(ctx, e.limits.ping, "reach the Docker engine at "+e.api.DaemonHost(), func(ctx context.Context) error {
		_, err := e.api.Ping(ctx)
		return err
	})
}

// changed converts an event to a Change. It returns false for other owners' containers and for events that need no
// check.
func (e *Engine) changed(ctx context.Context, m events.Message) (engine.Change, bool) {
	id, labels := m.Actor.ID, m.Actor.Attributes
	image := labels["image"] // the image reference that the container was created with; for Kontiki's containers, the image ID
	if m.Type == events.NetworkEventType {
		id = labels["container"]
		c, err := e.inspect(ctx, id)
		if err != nil {
			return engine.Change{}, false // if the container was removed, a separate event reports that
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
	e.inspections.forget(id)
	action := string(m.Action)
	// Starts need no notification, because the code that started the container checks its health.
	if m.Action == events.ActionStart || m.Action == events.ActionConnect {
		return engine.Change{}, false
	}
	switch m.Action {
	case events.ActionDie, events.ActionStop, events.ActionDestroy, events.ActionDisconnect:
		e.invalidateEndpoint(p)
	}
	return engine.Change{Project: p.project, Deployment: p.deployment, Description: strings.TrimSpace(action)}, true
}

// partOf returns the server or application with these labels and image, and whether this node owns it.
func (e *Engine) partOf(labels map[string]string, image string) (part, bool) {
	p := part{role: labels[labelRole], project: labels[labelProject], deployment: labels[labelDeployment]}
	if p.role != roleStatic && p.role != roleApp || p.role == roleApp && p.deployment == "" {
		return p, false
	}
	return p, e.owned(labels, image, p)
}

// invalidateEndpoint invalidates the part's cached endpoint.
func (e *Engine) invalidateEndpoint(p part) {
	e.mu.Lock()
	cache := e.endpoints[p]
	e.mu.Unlock()
	if cache != nil {
		cache.forget()
	}
}

func (e *Engine) invalidateEndpoints() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, cache := range e.endpoints {
		cache.forget()
	}
}
