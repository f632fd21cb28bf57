package agent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/inventory"
)

// snapshot holds the contents of the engine and the disk. It is taken before the state is read, so that the state is at
// least as recent as every object in the snapshot.
type snapshot struct {
	servers  []inventory.ContainerState
	itself   bool // whether the node serves sites without server containers
	apps     []inventory.ContainerState
	engine   error               // why the engine could not be queried; its contents are then unknown
	remains  []inventory.Zombie  // all objects in the engine that this node owns, whether needed or not
	releases map[string][]string // releases on disk; nil if they could not be listed
}

// Inventory reports the status of everything that this node should serve in the given projects. A query for all
// projects also reports orphans. Anything that the report omits has an unknown status. It omits projects that cannot be
// inspected, projects that the agent is still resuming or switching, and containers while the engine is not responding.
// Inventory fails only if ctx is done, or if the agent is not running yet (errs.Unavailable).
func (a *Agent) Inventory(ctx context.Context, q inventory.Query) (inventory.Report, error) {
	r := inventory.Report{Projects: q.Projects, Holdings: []inventory.Holding{}, Recoveries: a.recoveries.Load()}
	if !a.settled.running() {
		return r, errs.New(errs.Unavailable, "node %q is catching up with the cluster", a.cfg.Node)
	}
	var differ verifyResult
	if q.Deep { // verify first, because verification is slow and the rest of the report must be current
		differ = a.verify(ctx, q.Projects)
		r.Deep, r.Damaged = differ.complete, differ.blobs
	}
	seen := a.inspect(ctx, q.Projects)
	if seen.engine != nil {
		r.Engine = seen.engine.Error()
	}
	s := a.cfg.Replica.State()
	var apps, sites []*fsm.Deployment
	for _, d := range a.serving(s, q.Projects) {
		switch {
		case !a.settled.on(d):
		case d.IsImage():
			apps = append(apps, d)
		default:
			sites = append(sites, d)
		}
	}
	told := map[string]bool{} // projects whose server has already been reported
	for _, d := range sites {
		if h, ok := a.inspectSite(ctx, d, &seen, len(q.Projects) > 0); ok {
			h.Release = h.Release && !differ.releases[d.ID]
			if told[d.Project] {
				h.Server, h.Container = true, nil
			}
			told[d.Project] = true
			r.Holdings = append(r.Holdings, h)
		}
	}
	if seen.engine == nil {
		r.Holdings = append(r.Holdings, a.inspectApps(ctx, apps, &seen)...)
		r.Interrupted = a.interrupted(s, apps, seen.apps)
	}
	if len(q.Projects) == 0 {
		r.Zombies = a.findOrphans(s, &seen)
		a.prunePassed()
	}
	var err error
	if r.Disk, err = a.cfg.Inspector.Disk(); err != nil {
		a.cfg.Logger.Warn("cannot determine free disk space", "error", err)
	}
	if ctx.Err() != nil {
		return inventory.Report{}, fmt.Errorf("failed to list the node's containers and files: %w", ctx.Err())
	}
	return r, nil
}

// serving returns the deployments that this node should serve, limited to the given projects if there are any. Active
// deployments come first.
func (a *Agent) serving(s *fsm.State, projects []string) (out []*fsm.Deployment) {
	add := func(d *fsm.Deployment) {
		if d.Live() && d.Serves(a.cfg.Node) {
			out = append(out, d)
		}
	}
	if len(projects) == 0 {
		for d := range s.DeploymentsIn(fsm.StatusActive) {
			add(d)
		}
	}
	for _, p := range projects {
		for _, d := range s.ActiveWorkloads(s.Project(p)) {
			add(d)
		}
	}
	for d := range s.OwnHostOnly() {
		if len(projects) == 0 || slices.Contains(projects, d.Project) {
			add(d)
		}
	}
	return out
}

// engineLimit is the timeout for querying the engine, so that the disk's status is reported in time even if the engine
// hangs.
const engineLimit = 8 * time.Second

// inspect queries the engine and the disk. It searches for orphans only when no projects are given.
func (a *Agent) inspect(ctx context.Context, projects []string) (seen snapshot) {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, engineLimit)
	defer cancel()
	a.queryEngine(limited, projects, &seen)
	if seen.engine != nil && time.Since(began) < time.Second && backoff.For(ctx, 200*time.Millisecond) == nil {
		seen = snapshot{} // discard the partial result and retry once, in case the error was transient
		a.queryEngine(limited, projects, &seen)
	}
	if len(projects) > 0 {
		return seen
	}
	var err error
	if seen.releases, err = a.cfg.Inspector.Releases(ctx); err != nil {
		a.cfg.Logger.Warn("cannot list the site releases on this node", "error", err)
		seen.releases = nil
	}
	return seen
}

func (a *Agent) queryEngine(ctx context.Context, projects []string, seen *snapshot) {
	seen.servers, seen.itself, seen.engine = a.cfg.SiteServers.Servers(ctx, projects...)
	if seen.engine == nil && a.hasEngine() {
		seen.apps, seen.engine = a.cfg.Apps.Containers.Containers(ctx, projects...)
	}
	if seen.engine == nil && a.hasEngine() && len(projects) == 0 {
		seen.remains, seen.engine = a.cfg.Apps.Containers.ListOwned(ctx)
	}
}

// inspectSite inspects a site on disk and its project's server. While the engine is not responding, the server is
// reported as healthy, so that no repair is ordered. The engine's failure is reported separately.
func (a *Agent) inspectSite(ctx context.Context, d *fsm.Deployment, seen *snapshot, close bool) (inventory.Holding, bool) {
	h, err := a.cfg.Inspector.Inspect(ctx, d.Project, d.ID)
	if err == nil && close && h.Release {
		h.Release, err = a.matches(ctx, d, nil)
	}
	if err != nil {
		if ctx.Err() == nil {
			a.cfg.Logger.Warn("failed to check the state of a project on this node", "project", d.Project, "deployment", d.ID, "error", err)
		}
		return h, false
	}
	if d.Status != fsm.StatusActive {
		h.Current, h.Webroot = true, true // the symlinks apply only to the active deployment
	}
	if seen.itself || seen.engine != nil {
		h.Server = true
		return h, true
	}
	h.Container = a.serverHealth(ctx, d, seen.servers)
	h.Server = serves(h.Container)
	return h, true
}

// DamagedSites returns the given projects whose release or symlinks are damaged. It does not query the engine.
func (a *Agent) DamagedSites(ctx context.Context, projects []string) (out []string) {
	seen := snapshot{itself: true}
	for _, d := range a.serving(a.cfg.Replica.State(), projects) {
		if d.IsImage() || !a.settled.on(d) {
			continue
		}
		if h, ok := a.inspectSite(ctx, d, &seen, true); ok && (!h.Release || !h.Current || !h.Webroot) && a.Settled(d.Project, d.ID) {
			out = append(out, d.Project)
		}
	}
	return out
}

// serves reports whether a container is healthy or starting.
func serves(c *inventory.Container) bool {
	return c.Health == fsm.HealthHealthy || c.Health == fsm.HealthStarting
}

// matches reports whether the release matches its manifest. If the manifest is unavailable, the release is assumed to
// match.
func (a *Agent) matches(ctx context.Context, d *fsm.Deployment, pace Throttle) (bool, error) {
	if d.Artifact == nil {
		return true, nil
	}
	manifest, err := a.cfg.Blobs.Open(d.Artifact.Manifest)
	if errs.CodeOf(err) == errs.NotFound {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("failed to open the manifest: %w", err)
	}
	defer manifest.Close()
	err = a.cfg.Inspector.Verify(ctx, d, manifest, pace)
	if code := errs.CodeOf(err); code == errs.Digest || code == errs.NotFound {
		a.cfg.Logger.Warn("a site's files do not match their recorded checksums", "project", d.Project, "deployment", d.ID, "error", err)
		return false, nil
	}
	return err == nil, err
}

// slotTime is how long the inspection of one container may delay that of the next.
const slotTime = 250 * time.Millisecond

// inspectApps inspects the containers of the deployments concurrently.
func (a *Agent) inspectApps(ctx context.Context, apps []*fsm.Deployment, seen *snapshot) []inventory.Holding {
	found := make([]*inventory.Holding, len(apps))
	var wg sync.WaitGroup
	slots, spreadUntil := make(chan struct{}, 16), time.Now().Add(retrySpan)
	for i, d := range apps {
		slots <- struct{}{}
		wg.Go(func() {
			release := sync.OnceFunc(func() { <-slots })
			defer release()
			defer time.AfterFunc(slotTime, release).Stop()
			found[i] = a.inspectApp(ctx, d, seen.apps, spreadUntil)
		})
	}
	wg.Wait()
	var out []inventory.Holding
	for _, h := range found {
		if h != nil {
			out = append(out, *h)
		}
	}
	return out
}

// inspectApp returns the status of a deployment's container. It returns nil if the container cannot be inspected. A displaced
// container may be stopped at any time, so only its recovery is reported.
func (a *Agent) inspectApp(ctx context.Context, d *fsm.Deployment, all []inventory.ContainerState, spreadUntil time.Time) *inventory.Holding {
	serving := func(i fsm.Instance) bool { return i.Node == a.cfg.Node && i.Status.Serving() }
	if a.displaced(a.cfg.Replica.State(), d) && (d.Replicated() || slices.ContainsFunc(d.Instances, serving)) {
		return nil
	}
	c, ok := a.appHealth(ctx, d, all, spreadUntil)
	if !ok || c.Health != fsm.HealthHealthy && a.displaced(a.cfg.Replica.State(), d) {
		return nil
	}
	if stopped, err := a.withoutVolume(ctx, d, c); err != nil {
		a.cfg.Logger.Warn("failed to check whether a deployment's volumes exist", "project", d.Project, "deployment", d.ID, "error", err)
	} else if stopped != nil {
		c = stopped
	}
	return &inventory.Holding{Project: d.Project, Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: serves(c), Container: c}
}

// interrupted returns the IDs of the displaced deployments for which no container is running, apart from a replacement that fails its
// health check; see inventory.Report.
func (a *Agent) interrupted(s *fsm.State, apps []*fsm.Deployment, all []inventory.ContainerState) (ids []string) {
	for _, d := range apps {
		runs := func(c inventory.ContainerState) bool {
			if c.Deployment == d.ID { // a restarting container counts as running, because the leader would not see it recover
				return c.Running || c.State == "restarting"
			}
			w := s.Deployment(c.Deployment)
			_, failing := a.failingStandIns.Load(c.Deployment)
			return c.Running && !failing && w != nil && w.Project == d.Project && w.Service == d.Service && s.Excludes(w, d)
		}
		if a.displaced(s, d) && !slices.ContainsFunc(all, runs) {
			ids = append(ids, d.ID)
		}
	}
	return ids
}
