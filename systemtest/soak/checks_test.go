package soak

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/systemtest/harness"
)

// waitLimit is how long a command may run, and how long the cluster may take to reach an expected state.
const waitLimit = 6 * time.Minute

// await polls until check returns nil. It ends the run after waitLimit, or once a watcher has reported a violation.
func (r *run) await(what string, check func() error) {
	r.t.Helper()
	for deadline := time.Now().Add(waitLimit); ; {
		err := check()
		switch {
		case r.t.Failed():
			r.t.FailNow()
		case err == nil:
			return
		case time.Now().After(deadline):
			r.t.Fatalf("%s: not within %s: %v", what, waitLimit, err)
		}
		_ = backoff.For(r.ctx, 500*time.Millisecond) // a violation is noticed above
	}
}

// fetch reads from the API, and retries during an election.
func fetch[T any](r *run, read func(*client.Client) (T, error)) (result T) {
	r.t.Helper()
	r.await("the API responds", func() (err error) {
		result, err = read(r.client())
		return err
	})
	return result
}

func (r *run) project(a *application) api.Project {
	return fetch(r, func(c *client.Client) (api.Project, error) { return c.Project(r.ctx, a.name) })
}

func (r *run) volumes(a *application) api.Volumes {
	return fetch(r, func(c *client.Client) (api.Volumes, error) { return c.Volumes(r.ctx, a.name) })
}

func (r *run) snapshots(a *application) api.Snapshots {
	return fetch(r, func(c *client.Client) (api.Snapshots, error) { return c.Snapshots(r.ctx, a.name) })
}

// volume returns the volume of a store, if it has one.
func (r *run) volume(a *application, s *store) (api.Volume, bool) {
	for _, v := range r.volumes(a).Items {
		if a.storeIn(v.Name) == s {
			return v, true
		}
	}
	return api.Volume{}, false
}

// owner returns the machine that has a mounted store's volume.
func (r *run) owner(a *application, s *store) *machine {
	r.t.Helper()
	v, found := r.volume(a, s)
	if !found {
		r.t.Fatalf("no volume is listed for %s", s)
	}
	return r.machine(v.Node)
}

// outageAlerts are the alerts that say that a machine has yet to recover from a fault.
var outageAlerts = []string{"engine_down", "network_down", "tunnel_blocked", "cluster_port_blocked", "node_silent"}

// idle returns nil if all nodes work and no operation is in progress.
func (r *run) idle() error {
	for _, m := range r.machines {
		// The CLI's reads may lag on a node that has just returned. A consistent read waits until the node has caught up.
		_, err := r.clients[m].Trash(r.ctx, "")
		if err := errors.Join(err, r.clients[m].ReadyForWrites(r.ctx)); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	c := r.client()
	status, err := c.Status(r.ctx)
	if err != nil {
		return err
	}
	for i, p := range status.Peers {
		if p.ID == r.step.drained && (p.State == fsm.NodeDraining || p.State == fsm.NodeDrained) {
			status.Peers[i].State = fsm.NodeReady
		}
	}
	health, err := c.MonitoringHealth(r.ctx)
	if err := errors.Join(err, harness.SettledPeers(status, len(r.machines))); err != nil {
		return err
	}
	for _, alert := range health.Alerts {
		if slices.Contains(outageAlerts, alert.Kind) {
			return errors.New(alert.Message)
		}
	}
	repairs, err := c.Repairs(r.ctx, client.RepairFilter{State: fsm.StepPending})
	if err != nil {
		return err
	}
	for _, repair := range repairs.Items {
		if repair.Deployment != "" { // the others copy or delete blobs, which is delayed on purpose
			return fmt.Errorf("a repair is pending: %+v", repair)
		}
	}
	for _, a := range r.applications {
		if err := r.projectIdle(a); err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
	}
	return nil
}

func (r *run) projectIdle(a *application) error {
	c := r.client()
	p, err := c.Project(r.ctx, a.name)
	if isNotFound(err) {
		return nil
	}
	deployments, listErr := c.Deployments(r.ctx, client.Filter{Project: a.name, Limit: 3})
	snapshots, snapshotsErr := c.Snapshots(r.ctx, a.name)
	if err := errors.Join(err, listErr, snapshotsErr); err != nil {
		return err
	}
	if p.Restore.Active() || p.Failover.Active() || len(p.Recoveries) > 0 && slices.ContainsFunc(p.Volumes, p.AwaitsRecovery) {
		return fmt.Errorf("the restore is %+v, the failover %+v, and the recoveries %+v", p.Restore, p.Failover, p.Recoveries)
	}
	for _, d := range deployments.Items {
		if !d.Status.Terminal() {
			return fmt.Errorf("deployment #%d is %s in phase %s", d.Number, d.Status, d.Phase)
		}
	}
	for _, s := range snapshots.Items {
		if s.Status == fsm.SnapshotPending {
			return fmt.Errorf("snapshot %d is pending", s.Number)
		}
	}
	if !a.live.replicated() {
		return nil
	}
	// The request fails if the step has removed the database or its replication.
	if db, err := c.Replication(r.ctx, a.name, "db"); err == nil && db.Primary == "" && db.Health.Status != fsm.HealthStopped {
		return fmt.Errorf("the database is %s", db.Phase)
	}
	return nil
}

// runs returns nil if exactly the processes of a configuration run.
func (r *run) runs(a *application, c config) error {
	services, count := a.services(c), map[string]int{}
	if c.stopped {
		services = nil
	}
	for _, p := range r.processes.of(a) {
		if count[p.role]++; p.settings != services[p.role].settings {
			return fmt.Errorf("%s runs, but the expected settings are %q", p, services[p.role].settings)
		}
	}
	for role, s := range services {
		if count[role] != s.replicas {
			return fmt.Errorf("%s/%s has %d processes instead of %d", a.name, role, count[role], s.replicas)
		}
	}
	return nil
}

// serves returns nil if every mounted store responds through each node without a fault.
func (r *run) serves(a *application) error {
	for _, m := range r.working() {
		for _, s := range a.mounted() {
			if _, _, err := read(r.ctx, m, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// agrees returns nil if an application's processes, status and responses all match the model.
func (r *run) agrees(a *application) error {
	p, err := r.client().Project(r.ctx, a.name)
	if err := errors.Join(err, r.runs(a, a.live)); err != nil {
		return fmt.Errorf("%w; the project is %s: %s", err, p.Health.Status, p.Health.Reason)
	}
	want, served := fsm.HealthHealthy, r.serves(a)
	if a.live.stopped {
		want = fsm.HealthStopped
	}
	if p.Health.Status != want || a.live.stopped == (served == nil) {
		return fmt.Errorf("it should be %s, and is %s (%q); the result of requests is: %v", want, p.Health.Status, p.Health.Reason, served)
	}
	volumes, err := r.client().Volumes(r.ctx, a.name)
	for _, p := range r.processes.of(a) {
		for _, v := range volumes.Items {
			if slices.Contains(a.mounting(v.Name), p.role) && v.Node != p.node && !p.isMember() {
				return fmt.Errorf("volume %s is listed on %s, but %s uses it", v.Name, v.Node, p)
			}
		}
	}
	return err
}

// setLive changes the model's live configuration.
func (r *run) setLive(a *application, c config) {
	a.live = c
	for _, v := range r.visitors {
		if v.store.application == a.name {
			v.active.Store(c.version != 0 && slices.Contains(a.mounted(), v.store))
		}
	}
}

// verify waits until an application matches the model, and checks its data.
func (r *run) verify(a *application) {
	r.t.Helper()
	r.await(a.name+" matches the model", func() error { return r.agrees(a) })
	r.verifyData(a)
}

func (r *run) verifyData(a *application) {
	r.t.Helper()
	if a.live.stopped {
		return
	}
	for _, s := range a.mounted() {
		r.await(s.String()+" responds", func() error {
			r.observeFailovers()
			asked := now()
			present, instance, err := read(r.ctx, r.working()[0], s)
			if err == nil && r.observeFailovers() {
				err = errors.New("a failover has just completed")
			}
			if err == nil {
				check(r.t, s.verify(present, instance, asked))
			}
			return err
		})
	}
}

// noteFailover remembers a complete failover for observeFailovers.
func (r *run) noteFailover(a *application, f *fsm.Failover) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f == nil || f.Phase != fsm.FailoverComplete {
		return
	}
	if _, known := r.failovers[f.ID]; !known {
		r.failovers[f.ID] = &failover{Failover: *f, application: a}
	}
}

type failover struct {
	fsm.Failover
	application *application
	applied     bool
}

// observeFailovers applies the losses that new failovers have named to the model, and reports whether there were any.
func (r *run) observeFailovers() (found bool) {
	r.t.Helper()
	for _, a := range r.applications {
		r.noteFailover(a, fetch(r, func(c *client.Client) (*fsm.Failover, error) {
			p, err := c.Project(r.ctx, a.name)
			if isNotFound(err) {
				return nil, nil
			}
			return p.Failover, err
		}))
	}
	r.mu.Lock()
	all := slices.SortedFunc(maps.Values(r.failovers), func(a, b *failover) int { return int(a.CreatedAt - b.CreatedAt) })
	victim := r.step.victim
	r.mu.Unlock()
	for _, f := range all {
		if f.applied {
			continue
		}
		a := f.application
		f.applied, found = true, true
		r.record("# %s failed over %v from %s to %s, and lost the writes after %s %q", a.name, f.Volumes, f.From, f.To, instant(f.SnapshotAt), f.Warnings())
		if (victim == nil || victim.Name != f.From) && !r.stalledRecently(f.From) {
			r.t.Fatalf("%s failed over from %s, which had no fault", a.name, f.From)
		}
		alerts := fetch(r, func(c *client.Client) (api.Alerts, error) {
			return c.Alerts(r.ctx, client.AlertFilter{Kind: fsm.AlertFailedOver, Since: "1h"})
		})
		if !slices.ContainsFunc(alerts.Items, func(alert api.AlertItem) bool { return alert.Project == a.name && alert.BeganAt >= f.CreatedAt }) {
			r.t.Fatalf("no alert reports the failover of %s: %+v", a.name, alerts.Items)
		}
		for _, volume := range f.Volumes {
			a.storeIn(volume).failOver(instant(f.LostAfter(volume)), instant(f.CreatedAt), instant(f.FinishedAt), now())
		}
	}
	return found
}

// mayStop records that the step's operation may stop the containers of some services.
func (r *run) mayStop(a *application, roles ...string) {
	for _, role := range roles {
		r.step.planned[a.name+"/"+role] = true
	}
}

// rebalanceWindow is how long after a fault or a drain replicas may still move back to the node.
const rebalanceWindow = instant(120_000)

// rebalanced reports whether a new process has replaced an old one because its node has returned to service.
func (r *run) rebalanced(old, replacement process) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return old.application == replacement.application && old.role == replacement.role && old.node != replacement.node &&
		max(r.returned[replacement.node], r.stalled[replacement.node]) > r.step.began-rebalanceWindow
}

// checkRestarts fails the test if a process that ran before the step has ended, and neither the operation nor a fault explains that.
func (r *run) checkRestarts(before []process, live map[string]config) {
	r.t.Helper()
	after, s := r.processes.list(), r.step
	for _, p := range before {
		faulty, leased := s.victim != nil && s.victim.Name == p.node, live[p.application].failover || r.application(p.application).live.failover
		switch {
		case slices.Contains(after, p), s.planned[p.application+"/"+p.role], s.drained == p.node, faulty && s.fault.stopsContainers:
		case p.exclusive() == "" && (faulty || r.stalledRecently(p.node)): // it was replaced on another node
		case p.exclusive() == "" && slices.ContainsFunc(after, func(q process) bool { return !slices.Contains(before, q) && r.rebalanced(p, q) }):
		case p.exclusive() != "" && leased && (faulty || r.stalledRecently("")): // its lease expired
		default:
			r.t.Errorf("%s was stopped, although neither the operation nor a fault affected it", p)
		}
	}
	if r.t.Failed() {
		r.t.FailNow()
	}
}
