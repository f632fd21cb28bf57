package docker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/inventory"
)

// Containers tells how the application containers of this node are, those of the given projects or all, by project and
// deployment. An error says nothing about them.
func (e *Engine) Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error) {
	return e.states(ctx, application("", ""), projects)
}

// Servers tells how this node's project servers are, those of the given projects or all, by project and name. An error
// says nothing about them. The node itself never serves in their place.
func (e *Engine) Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, itself bool, err error) {
	found, err = e.states(ctx, server(""), projects)
	return found, false, err
}

func (e *Engine) states(ctx context.Context, p part, projects []string) ([]inventory.ContainerState, error) {
	if len(projects) == 1 {
		p.project = projects[0]
	}
	listed, err := e.list(ctx, p, "")
	if err != nil {
		return nil, err
	}
	if len(projects) > 1 {
		listed = slices.DeleteFunc(listed, func(c container.Summary) bool { return !slices.Contains(projects, c.Labels[labelProject]) })
	}
	found, err := e.lookAll(ctx, listed)
	if err != nil {
		return nil, err
	}
	out := make([]inventory.ContainerState, 0, len(found))
	for _, c := range found {
		if e.owned(c.Config.Labels, c.Image, p) {
			state := stateOf(c)
			state.Copied = c.State.Paused && e.pausedForCopy(application(state.Project, state.Deployment))
			state.LastExit = cmp.Or(state.LastExit, e.exits.last(c.ID))
			out = append(out, state)
		}
	}
	slices.SortFunc(out, func(a, b inventory.ContainerState) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Deployment, b.Deployment), cmp.Compare(a.Name, b.Name))
	})
	return out, nil
}

// lookAll looks at each of the listed containers, several at a time; one that is gone meanwhile is left out.
func (e *Engine) lookAll(ctx context.Context, listed []container.Summary) ([]container.InspectResponse, error) {
	found := make([]*container.InspectResponse, len(listed))
	failed := make([]error, len(listed))
	slots := make(chan struct{}, 8)
	var wg sync.WaitGroup
	for i, l := range listed {
		if c, ok := e.looks.known(l); ok {
			found[i] = &c
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			epoch := e.looks.now()
			c, err := e.inspect(ctx, l.ID)
			switch {
			case err == nil:
				e.looks.note(l, c, epoch)
				found[i] = &c
			case !cerrdefs.IsNotFound(err):
				failed[i] = err
			}
		})
	}
	wg.Wait()
	var out []container.InspectResponse
	for i := range listed {
		if failed[i] != nil {
			return nil, failed[i]
		}
		if found[i] != nil {
			out = append(out, *found[i])
		}
	}
	return out, nil
}

func stateOf(c container.InspectResponse) inventory.ContainerState {
	s := c.State
	out := inventory.ContainerState{Project: c.Config.Labels[labelProject], Deployment: c.Config.Labels[labelDeployment], Container: c.ID,
		Name: strings.TrimPrefix(c.Name, "/"), State: s.Status, Running: s.Running && !s.Restarting && !s.Paused,
		Restarts: c.RestartCount, Image: c.Image, Config: c.Config.Labels[labelConfig], Endpoint: published(c)}
	if s.Health != nil {
		out.Unhealthy, out.Starting = s.Health.Status == container.Unhealthy, s.Health.Status == container.Starting
	}
	out.CutOff = out.Running && out.Endpoint == "" && c.HostConfig != nil && len(c.HostConfig.PortBindings) > 0
	out.Started, _ = time.Parse(time.RFC3339Nano, s.StartedAt) // one that was never started has none
	switch {
	case s.Restarting || ended(s):
		out.LastExit = describeExit(strconv.Itoa(s.ExitCode), s.OOMKilled)
		if out.Reason = out.LastExit; s.Error != "" {
			out.Reason += ": " + s.Error
		}
	case !out.Running:
		out.Reason = "it is " + s.Status
	}
	return out
}

// looks remembers how containers were when they were looked at, for as long as the engine's events tell of every change:
// a pass over a thousand containers that nothing has happened to is one question then. The zero value is ready.
type looks struct {
	mu       sync.Mutex
	watching bool
	since    time.Time // when watching began last
	epoch    uint64    // grows with every change
	by       map[string]look
}

type look struct {
	listed string // how the list has it
	c      container.InspectResponse
}

// listedAs is what a list tells of a container that may change.
func listedAs(l container.Summary) string {
	health := l.Status[strings.LastIndexByte(l.Status, '(')+1:] // such as "healthy)" in "Up 2 hours (healthy)"
	if !strings.HasSuffix(health, ")") {
		health = ""
	}
	return fmt.Sprint(l.State, l.Names, l.Ports, health)
}

// watch says whether the engine's events come from now on. Whatever was seen before that is forgotten.
func (l *looks) watch(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watching, l.by = on, map[string]look{}
	if on {
		l.since = time.Now()
	}
	l.epoch++
}

// missed reports whether something happened at a time from which no events came, although there was a watch before.
func (l *looks) missed(at string) bool {
	when, err := time.Parse(time.RFC3339Nano, at)
	l.mu.Lock()
	defer l.mu.Unlock()
	return err == nil && !l.since.IsZero() && (!l.watching || when.Before(l.since))
}

func (l *looks) forget(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.by, id)
	l.epoch++
}

func (l *looks) now() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epoch
}

func (l *looks) known(s container.Summary) (container.InspectResponse, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen, ok := l.by[s.ID]
	return seen.c, ok && l.watching && seen.listed == listedAs(s)
}

// note remembers a look that was begun in the epoch, unless something has changed since.
func (l *looks) note(s container.Summary, c container.InspectResponse, epoch uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watching && l.epoch == epoch {
		l.by[s.ID] = look{listedAs(s), c}
	}
}
