package containers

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

	"kontiki/internal/engine/docker/daemon"
	"kontiki/inventory"
)

// Containers returns the state of this node's application containers for the given projects or, if none are given, for
// all projects. The result is sorted by project and deployment. An error means that the state of the containers is
// unknown.
func (sv *Supervisor) Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error) {
	return sv.states(ctx, daemon.App("", ""), projects)
}

// Servers returns the state of this node's site servers for the given projects or, if none are given, for all projects.
// The result is sorted by project and name. An error means that the state of the servers is unknown. The second result
// is always false: true would mean that the node serves sites without containers.
func (sv *Supervisor) Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, itself bool, err error) {
	found, err = sv.states(ctx, daemon.Server(""), projects)
	return found, false, err
}

func (sv *Supervisor) states(ctx context.Context, p daemon.Part, projects []string) ([]inventory.ContainerState, error) {
	if len(projects) == 1 {
		p.Project = projects[0]
	}
	began := time.Now()
	listed, err := sv.ContainersOf(ctx, p)
	if err != nil {
		return nil, err
	}
	if len(projects) > 1 {
		listed = slices.DeleteFunc(listed, func(c container.Summary) bool { return !slices.Contains(projects, c.Labels[daemon.LabelProject]) })
	}
	found, err := sv.inspectAll(ctx, listed)
	if err != nil {
		return nil, err
	}
	out := make([]inventory.ContainerState, 0, len(found))
	for _, c := range found {
		if sv.Owns(c.Config.Labels, c.Image, p) {
			state := stateOf(c)
			state.Copied = c.State.Paused && sv.volumes.PausedSince(state.Project, began)
			state.LastExit = cmp.Or(state.LastExit, sv.exits.last(c.ID))
			state.Finished = sv.Finished(ctx, daemon.App(state.Project, state.Deployment), c)
			out = append(out, state)
		}
	}
	slices.SortFunc(out, func(a, b inventory.ContainerState) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Deployment, b.Deployment), cmp.Compare(a.Name, b.Name))
	})
	return out, nil
}

// inspectAll inspects the listed containers concurrently, and omits those that have been removed since.
func (sv *Supervisor) inspectAll(ctx context.Context, listed []container.Summary) ([]container.InspectResponse, error) {
	found, failed := make([]container.InspectResponse, len(listed)), make([]error, len(listed))
	daemon.Concurrently(len(listed), 8, func(i int) {
		var known bool
		if found[i], known = sv.inspections.known(listed[i]); known {
			return
		}
		epoch := sv.inspections.now()
		if found[i], failed[i] = sv.InspectContainer(ctx, listed[i].ID); failed[i] == nil {
			sv.inspections.note(listed[i], found[i], epoch)
		}
	})
	var out []container.InspectResponse
	for i, err := range failed {
		if err == nil {
			out = append(out, found[i])
		} else if !cerrdefs.IsNotFound(err) {
			return nil, err
		}
	}
	return out, nil
}

func stateOf(c container.InspectResponse) inventory.ContainerState {
	s := c.State
	out := inventory.ContainerState{Project: c.Config.Labels[daemon.LabelProject], Deployment: c.Config.Labels[daemon.LabelDeployment], Container: c.ID,
		Name: strings.TrimPrefix(c.Name, "/"), State: s.Status, Running: s.Running && !s.Restarting && !s.Paused,
		Restarts: c.RestartCount, Image: c.Image, Config: c.Config.Labels[daemon.LabelConfig], Endpoint: daemon.Published(c)}
	if len(daemon.MovedBinds(c)) > 0 {
		out.Config = "outdated"
	}
	if s.Health != nil {
		out.Unhealthy, out.Starting = s.Health.Status == container.Unhealthy, s.Health.Status == container.Starting
	}
	out.CutOff = out.Running && (out.Endpoint == "" && c.HostConfig != nil && len(c.HostConfig.PortBindings) > 0 || daemon.LostMAC(c) || daemon.LostAddress(c))
	out.Started, _ = time.Parse(time.RFC3339Nano, s.StartedAt) // zero if it was never started
	switch {
	case s.Restarting || daemon.Ended(s):
		out.LastExit = DescribeExit(strconv.Itoa(s.ExitCode), s.OOMKilled)
		if out.Reason = out.LastExit; s.Error != "" {
			out.Reason += ": " + s.Error
		}
	case !out.Running:
		out.Reason = "it is " + s.Status
	}
	return out
}

// inspectCache caches container inspections while the engine's event stream reports every change, so that a pass over a
// thousand unchanged containers takes a single request. The zero value is ready to use.
type inspectCache struct {
	mu       sync.Mutex
	watching bool
	since    time.Time // when the current event stream started
	epoch    uint64    // incremented on every change, so that note can discard outdated inspections
	by       map[string]inspection
}

type inspection struct {
	listed    string // fingerprint of the list entry; see listFingerprint
	c         container.InspectResponse
	confirmed time.Time // when a list last agreed with it
}

// listFingerprint returns the fields of a container's list entry that may change.
func listFingerprint(l container.Summary) string {
	health := l.Status[strings.LastIndexByte(l.Status, '(')+1:] // such as "healthy)" in "Up 2 hours (healthy)"
	if !strings.HasSuffix(health, ")") {
		health = ""
	}
	return fmt.Sprint(l.State, l.Names, l.Ports, health)
}

// watch records whether the event stream is connected, and clears the cache.
func (l *inspectCache) watch(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watching, l.by = on, map[string]inspection{}
	if on {
		l.since = time.Now()
	}
	l.epoch++
}

// MissedEvent reports whether an event at the given time could have been missed, because the event stream is disconnected or
// was connected only later. It returns false if the stream has never been connected.
func (sv *Supervisor) MissedEvent(at string) bool {
	l := &sv.inspections
	when, err := time.Parse(time.RFC3339Nano, at)
	l.mu.Lock()
	defer l.mu.Unlock()
	return err == nil && !l.since.IsZero() && (!l.watching || when.Before(l.since))
}

func (l *inspectCache) forget(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.by, id)
	l.epoch++
}

func (l *inspectCache) now() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epoch
}

func (l *inspectCache) known(s container.Summary) (container.InspectResponse, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen, ok := l.by[s.ID]
	if ok = ok && l.watching && seen.listed == listFingerprint(s); ok {
		seen.confirmed = time.Now()
		l.by[s.ID] = seen
	}
	return seen.c, ok
}

// JustListed returns the part's running container if a list has confirmed its state within the last two seconds.
func (sv *Supervisor) JustListed(p daemon.Part) (container.InspectResponse, bool) {
	l := &sv.inspections
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.by {
		if c := x.c; c.Config.Labels[daemon.LabelDeployment] == p.Deployment && time.Since(x.confirmed) < 2*time.Second && stateOf(c).Running && sv.Owns(c.Config.Labels, c.Image, p) {
			return c, true
		}
	}
	return container.InspectResponse{}, false
}

// note caches an inspection that started in the given epoch, unless something has changed since. It does not cache a container that
// the engine lists as unhealthy: if a pause caused that, no event reports when its checks really fail (see correctHealth).
func (l *inspectCache) note(s container.Summary, c container.InspectResponse, epoch uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watching && l.epoch == epoch && !strings.HasSuffix(s.Status, "(unhealthy)") {
		l.by[s.ID] = inspection{listFingerprint(s), c, time.Now()}
	}
}

// OwnedContainers lists this node's containers, applications first.
func (sv *Supervisor) OwnedContainers(ctx context.Context) ([]container.Summary, error) {
	apps, err := sv.ProjectContainers(ctx)
	if err != nil {
		return nil, err
	}
	servers, err := sv.ContainersOf(ctx, daemon.Server(""))
	return append(apps, servers...), err
}
