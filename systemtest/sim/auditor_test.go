package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// auditor checks that an operation changes only what it names, that only an operation or a fault stops a container, and that
// status agrees with what runs.
type auditor struct {
	*engines                             // its mutex guards the auditor
	settings  map[string]settings        // of the deployments that have gone live, by ID
	variables map[string]currentVariable // of the deployments that apply the project's variables, by ID
	relocates bool                       // a fault or a drain has given the cluster a reason to move stateless replicas
	agreedAt  time.Time                  // when status was last right, or could not be
}

// currentVariable is the value that the project's variable had when a deployment was requested.
type currentVariable struct {
	value    string
	rollback bool // the deployment is a rollback that keeps the variables
}

// settings describes a deployment's long-running services, by name.
type settings map[string]serviceSettings

type serviceSettings struct {
	image, volumes, variable string
	memory                   int64
	replicas                 fsm.Replicas
}

// statusDelay is how long status may lag: the leader's full pass, and a few slow calls to the engine.
const statusDelay = 35 * time.Second

func (a *auditor) observe(was, s *fsm.State, requests []fsm.Body) {
	for n := range s.Nodes() {
		a.relocates = a.relocates || n.State != fsm.NodeReady || n.Drain != "" || n.RebalanceIndex > 0
	}
	for _, b := range requests {
		switch b := b.(type) {
		case fsm.ProjectConfigure:
			a.spareWanted = a.spareWanted || b.Services[0].Name == "spare" && b.Services[0].Replicas != nil
		case fsm.ProjectStart:
			a.spareWanted = a.spareWanted || slices.Contains(b.Services, "spare")
		}
		if b, ok := b.(fsm.DeploymentRollback); ok && (b.Variables || b.KeepVariables) && (s.Deployment(b.ID).Rebuilds == "" || s.Has(feature.ServiceEdits)) {
			a.variables[b.ID] = currentVariable{a.variable(s.Project("shop").Env), b.KeepVariables}
		}
	}
	for d := range s.DeploymentsOf("shop", 0) {
		before := was.Deployment(d.ID)
		if before == nil && d.Automatic && !a.w.recentlyFaulty() && !hasRepairs(s, fsm.StepFailed) { // a disk's random failure can keep a container down
			a.w.fatalf("#%d rolls back automatically, although nothing has failed", d.Number)
		}
		if d.Status.Terminal() && (before == nil || before.Status != d.Status) {
			a.w.tally.count(string(d.Status))
			a.w.book.logStep("cluster: #%d is %s %s", d.Number, d.Status, failureOf(d))
			if d.Status == fsm.StatusActive {
				a.checkSettings(s, d, activeID(was))
				a.checkStore(was, s, d)
			}
		}
	}
	a.observeGroup(was, s)
	for _, c := range a.containers {
		for _, b := range requests {
			// A leader can be deposed after it has replaced an unreachable node, but before it has recorded that the node is away.
			if b, ok := b.(fsm.DeploymentAssign); ok && b.ID == c.d.ID && !slices.Contains(b.Targets, c.node) && a.w.recentlyFaulty() {
				c.mayStop = true
			}
			stop, ok := b.(fsm.ProjectStop)
			c.mayStop = c.mayStop || ok && (stop.Services == nil || c.d.Service == "" || slices.Contains(stop.Services, c.d.Service))
		}
		c.mayStop = c.mayStop || a.mayStop(s, c)
	}
}

func activeID(s *fsm.State) string {
	if p := s.Project("shop"); p != nil {
		return p.Active
	}
	return ""
}

func failureOf(d *fsm.Deployment) string {
	if d.Failure == nil {
		return ""
	}
	return d.Failure.Message
}

func (a *auditor) variable(env map[string]fsm.Sealed) string {
	plain, err := a.secrets.Env(context.Background(), env)
	if err != nil {
		a.w.fatalf("%v", err)
	}
	return plain[shopVariable]
}

// checkSettings compares a deployment that replaces the previous one with the one that it was derived from.
func (a *auditor) checkSettings(s *fsm.State, d *fsm.Deployment, previous string) {
	got := settings{}
	for _, w := range s.Workloads(d) {
		if c := w.Spec.Container; !w.OneShot && w.Attached == "" {
			got[w.Service] = serviceSettings{w.Source.Image.Reference, describeVolumes(c.Volumes), a.variable(w.Spec.Env), c.Resources.Memory, s.ReplicasOf(d, w.Service)}
		}
		if w.Number < d.Number {
			a.w.tally.count("carried over")
		}
	}
	a.settings[d.ID] = got
	want := maps.Clone(a.settings[cmp.Or(d.Rebuilds, d.RollbackOf)])
	variable, appliesVariables := a.variables[d.ID]
	if want == nil || d.Rebuilds != "" && !appliesVariables {
		return
	}
	for name, x := range want {
		if appliesVariables && name != "db" && name != "sidecar" {
			x.variable = variable.value
		}
		// A rollback keeps a replica count that the user has set. So do variables that were queued behind that operation.
		if d.Operation == "" && (!appliesVariables || variable.rollback || got[name].replicas == a.settings[previous][name].replicas) {
			x.replicas = got[name].replicas
		}
		if live, found := a.settings[previous][name]; found && d.Automatic && live.volumes != describeVolumes(nil) && got[name] == live {
			x = live // an automatic rollback keeps the image of a service with data
		}
		if u := d.Update(name); u != nil {
			x = x.with(u)
		}
		want[name] = x
	}
	if !maps.Equal(got, want) {
		a.w.fatalf("#%d has the settings %+v instead of %+v", d.Number, got, want)
	}
}

func (x serviceSettings) with(u *fsm.ServiceUpdate) serviceSettings {
	if u.Volumes != nil {
		x.volumes = describeVolumes(u.Volumes)
	}
	if u.Resources != nil {
		x.memory = u.Resources.Memory
	}
	if u.Replicas != nil {
		x.replicas = *u.Replicas
	}
	return x
}

func describeVolumes(volumes []fsm.Volume) string {
	var names []string
	for _, v := range volumes {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	return fmt.Sprint(names)
}

// mayStop reports whether the state shows an operation or a fault that justifies stopping a container.
func (a *auditor) mayStop(s *fsm.State, c *container) bool {
	p, d := s.Project("shop"), s.Deployment(c.d.ID)
	mounts := func(names []string) bool {
		return slices.ContainsFunc(c.mounts, func(v *dockerVolume) bool { return slices.Contains(names, v.Name) })
	}
	switch {
	case p == nil || d == nil || d.Preview || d.Status.InVain() || !c.taskEnd.IsZero() || leftGroup(s, c):
		return true
	case p.Restore.Active() && mounts(p.Restore.Volumes), p.Failover != nil && p.Failover.From == c.node && mounts(p.Failover.Volumes) && (p.Failover.Active() || !d.Serves(c.node)):
		return true
	case (len(c.mounts) == 0 || d.Replicated()) && a.relocates && !d.Serves(c.node), d.Status == fsm.StatusRunning && a.relocates:
		return true
	case len(c.mounts) == 0 && !d.Serves(c.node) && slices.ContainsFunc(s.ActiveWorkloads(p), func(w *fsm.Deployment) bool {
		return w.HasVolumes() && w.Spec.SharesFiles(d.Spec) && !w.Serves(c.node)
	}):
		return true // it follows a service whose volumes have moved
	case len(c.mounts) == 0 && !d.Serves(c.node) && len(d.Instances) > 0 && strings.Contains(repairsOf(s, c.node, d.ID), "mount the same files"):
		return true // it was started to follow one, which a deployment has since moved back
	}
	for next := range s.DeploymentsOf("shop", 0) {
		if next.Number <= d.Number {
			break
		}
		if !next.Preview && !next.Status.InVain() && replaces(s, next, d) {
			return true
		}
	}
	return false
}

// replaces reports whether a later deployment changes or removes the service of a workload, or names it.
func replaces(s *fsm.State, next, old *fsm.Deployment) bool {
	w := s.Workload(next, old.Service)
	if old.Attached != "" {
		return next.Update(old.Service) != nil
	}
	return old.Service == "" || next.Update(old.Service) != nil || w == nil && next.ServicesKnown() ||
		w != nil && (w.Input != old.Input || !maps.Equal(w.Connections, old.Connections) || old.Replica >= int(s.ReplicasOf(next, old.Service)))
}

// checkStop is called when a node stops a running container. It checks nothing once the auditor no longer follows the log.
func (a *auditor) checkStop(c *container) {
	if !c.mayStop && a.w.book.observe.Load() != nil {
		a.w.fatalf("%s is stopped, although no operation or fault calls for it; its repairs were%s", c, repairsOf(a.ledger.state, c.node, c.d.ID))
	}
}

// checkStatus checks that the project is not reported as healthy for long while one of its services does not run.
func (a *auditor) checkStatus(s *fsm.State) {
	p := s.Project("shop")
	if p == nil || p.Health.Status != fsm.HealthHealthy || a.w.faulty.Load() {
		a.agreedAt = time.Now()
		return
	}
	for _, d := range s.ActiveWorkloads(p) {
		if !d.Stopped && !d.Spec.Container.Options().MayFinish && !slices.ContainsFunc(a.containers, func(c *container) bool { return c.d.Service == d.Service && !c.d.Preview && c.running() }) {
			if time.Since(a.agreedAt) > statusDelay {
				a.w.fatalf("the project has been reported as healthy for %s, but %q of #%d is not running", statusDelay, d.Service, d.Number)
			}
			return
		}
	}
	a.agreedAt = time.Now()
}
