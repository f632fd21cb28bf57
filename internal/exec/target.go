package exec

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// Select chooses the replica that matches t, and returns the request for a session with it. Every node chooses the same
// replica, so that consecutive commands see the same files.
func Select(s *fsm.State, kind Kind, t api.ExecTarget) (Request, error) {
	workloads, err := workloadsOf(s, kind, t)
	if err != nil {
		return Request{}, err
	}
	best, lowest := Request{Kind: kind, selected: s.Project(t.Project)}, 0
	for _, w := range workloads {
		if t.Replica != 0 && t.Replica != w.Replica+1 {
			continue
		}
		instances := w.Instances
		// One-shot and stopped services have no running replicas. Use the nodes that have their volumes.
		if kind == Run && (w.Stopped || len(instances) == 0) {
			instances = nil // a stopped service keeps those of unreachable nodes
			nodes, anywhere := w.Targets, !w.HasVolumes() && !w.HasUnmanagedData() && t.Node == ""
			if data := slices.Concat(s.VolumeNodes(w), s.MountedDataNodes(w, nil)); w.OneShot && len(data) > 0 { // its targets do not follow the data
				nodes, anywhere = data, false
			}
			for n := range s.Nodes() { // its targets may have been lost or removed
				if anywhere && n.TakesWork() && n.State == fsm.NodeReady && n.HasDocker() && n.Runs(w) && w.Scheduling.Unmet(n) == "" {
					nodes = append(slices.Clip(nodes), n.ID)
				}
			}
			for _, node := range nodes {
				instances = append(instances, fsm.Instance{Node: node})
			}
		}
		for _, i := range instances {
			n := s.Node(i.Node)
			if n == nil || t.Node != "" && t.Node != i.Node {
				continue
			}
			if g := s.GroupOf(w); g != nil && t.Node == "" && g.PrimaryNode() != i.Node {
				continue
			}
			if p := penalty(n, i); best.Workload == nil || p < lowest {
				best.Workload, best.Node, lowest = w, i.Node, p
			}
		}
	}
	switch {
	case best.Workload != nil:
		if kind != Run && kind != DatabaseImport && t.Deployment == "" {
			best.Workload = currentWorkload(s, best.Workload, best.Node)
		}
		return best, best.Check(s)
	case t.Replica != 0 || t.Node != "":
		return best, errs.New(errs.NotFound, "no matching replica found").WithHint("list the replicas: kontiki ps %s", t.Project)
	case kind == Run:
		return best, errs.New(errs.Conflict, "no node can run the service").WithHint("check the project: kontiki status %s", t.Project)
	}
	return best, notRunning(s, kind, t, workloads)
}

// notRunning explains why a service has no replica.
func notRunning(s *fsm.State, kind Kind, t api.ExecTarget, workloads []*fsm.Deployment) error {
	p, name := s.Project(t.Project), strings.TrimSpace(t.Project+" "+t.Service)
	stopped := len(workloads) > 0 && workloads[0].Stopped && !workloads[0].OneShot
	switch {
	case stopped && p.Restore.Active() && slices.Contains(s.RestoreWorkloads(p, p.Restore), workloads[0]):
		return errs.New(errs.Conflict, "the service is stopped while its volumes are being restored or moved").WithHint("follow the progress: kontiki status %s", p.Name)
	case stopped && starting(s, p.Name, func(w *fsm.Deployment) bool { return w.Service == workloads[0].Service }):
		return errs.New(errs.Conflict, "the service is starting").WithHint("follow the progress: kontiki status %s", p.Name)
	case stopped:
		return errs.New(errs.Conflict, "the service is stopped").WithHint("start it: kontiki start %s", name)
	case kind.OfDatabase():
		return errs.New(errs.Conflict, "the service has no running replica").WithHint("check the project: kontiki status %s", p.Name)
	}
	return errs.New(errs.Conflict, "the service has no running replica").WithHint("start a new container: kontiki run %s", name)
}

// starting reports whether a deployment in progress will start, or has started, a workload that matches. The live workload of a stopped
// service remains stopped until then.
func starting(s *fsm.State, project string, match func(*fsm.Deployment) bool) bool {
	starts := func(w *fsm.Deployment) bool { return w.Status != fsm.StatusActive && !w.Stopped && match(w) }
	for d := range s.DeploymentsOf(project, 0) {
		queued := d.Status == fsm.StatusQueued && d.Operation == fsm.OperationStart // it has no workloads for its services yet
		if queued || d.Status == fsm.StatusRunning && !d.Preview && slices.ContainsFunc(s.Workloads(d), starts) {
			return true
		}
	}
	return false
}

// currentWorkload returns the workload whose container runs a live replica on a node. A deployment in progress may have replaced it,
// which counts only if it has the same data: a dump of a new, empty volume must not succeed.
func currentWorkload(s *fsm.State, live *fsm.Deployment, node string) *fsm.Deployment {
	for _, w := range s.WorkloadsOn(s.Project(live.Project), node) {
		if w.Service == live.Service && w.Replica == live.Replica && s.DataChange(live, w) == "" {
			return w
		}
	}
	return live
}

// Check returns an error if the request would create a container that must not run. That is the case if the container
// requires a revoked host right, or mounts a volume that is missing, outdated, being restored, or has been
// deleted or replaced since Select.
func (r Request) Check(s *fsm.State) error {
	w, p := r.Workload, s.Project(r.Workload.Project)
	if r.Kind != Run || p == nil {
		return nil
	}
	if err := s.CheckHostRights(w); err != nil {
		return err
	}
	if err := cmp.Or(s.CheckReplayed(w), s.CheckOneOff(w)); err != nil {
		return err
	}
	for _, v := range p.Volumes {
		if v.Node == r.Node && v.Missing != "" && slices.ContainsFunc(w.Spec.Container.Volumes, func(m fsm.Volume) bool { return m.Name == v.Name }) {
			return fsm.VolumeMissing(p.Name, v)
		}
	}
	if err := s.CheckVolumePlacement(w, r.Node); err != nil {
		return err
	}
	for _, v := range w.Spec.Container.Volumes {
		if p.VolumeGeneration(v.Name, r.Node) != r.selected.VolumeGeneration(v.Name, r.Node) {
			return errs.New(errs.Conflict, "the session was closed because volume %q was deleted or replaced", v.Name).WithHint("check the volumes: kontiki volume list %s", p.Name)
		}
	}
	return nil
}

func penalty(n *fsm.Node, i fsm.Instance) int {
	switch {
	case n.State.Unreachable():
		return 2
	case i.Status == fsm.HealthUnhealthy:
		return 1
	}
	return 0
}

// workloadsOf returns the workloads of the target's service.
func workloadsOf(s *fsm.State, kind Kind, t api.ExecTarget) ([]*fsm.Deployment, error) {
	p := s.Project(t.Project)
	if p == nil {
		return nil, errs.New(errs.NotFound, "project %q not found", errs.Clip(t.Project)).WithHint("list the projects: kontiki projects")
	}
	d := s.ActiveOf(p)
	if t.Deployment != "" {
		if d = s.DeploymentNamed(p.Name, t.Deployment); d == nil {
			return nil, errs.New(errs.NotFound, "project %q has no deployment %q", p.Name, errs.Clip(t.Deployment)).WithField("deployment")
		}
	}
	switch {
	case d == nil:
		return nil, errs.New(errs.Conflict, "project %q has no live deployment", p.Name).WithHint("check the project: kontiki status %s", p.Name)
	case d.ID == p.Active && p.Stopped() && kind != Run && p.Restore.Active():
		return nil, errs.New(errs.Conflict, "project %q is stopped while its volumes are being restored or moved", p.Name).WithHint("follow the progress: kontiki status %s", p.Name)
	case d.ID == p.Active && p.Stopped() && kind != Run && starting(s, p.Name, func(*fsm.Deployment) bool { return true }):
		return nil, errs.New(errs.Conflict, "project %q is starting", p.Name).WithHint("follow the progress: kontiki status %s", p.Name)
	case d.ID == p.Active && p.Stopped() && kind != Run:
		return nil, errs.New(errs.Conflict, "project %q is stopped", p.Name).WithHint("start the project: kontiki start %s", p.Name)
	case !d.Live() && d.ID != p.Active:
		return nil, errs.New(errs.Conflict, "deployment #%d is not running", d.Number).WithHint("select the live deployment or a preview")
	case !d.HasContainers():
		return nil, errs.New(errs.Conflict, "project %q is a static site, so it has no containers", p.Name)
	}
	names := d.ServiceNames()
	for _, m := range d.AllServices() {
		byDefault := (t.Service == p.Name || t.Service == "web") && names == nil && d.Member(t.Service) == nil || t.Service == "" && len(names) <= 1
		if t.Service == m.Name || byDefault && !m.Attached {
			return s.ServiceWorkloads(d, m.Name), nil
		}
	}
	if d.OnlyDatabases() {
		return nil, errs.New(errs.Conflict, "project %q has only databases", p.Name).WithHint("deploy the application, or specify a service from: kontiki db list %s", p.Name)
	}
	if names == nil {
		return nil, errs.New(errs.NotFound, "project %q has a single container and no service %q", p.Name, errs.Clip(t.Service)).WithField("service").
			WithHint("omit the service name. To run a command, put it after --")
	}
	err := errs.New(errs.NotFound, "project %q has no service %q", p.Name, errs.Clip(t.Service))
	if t.Service == "" {
		err = errs.New(errs.Invalid, "a service name is required, because project %q has several services", p.Name)
	}
	return nil, err.WithField("service").WithHint("specify one of: %s", strings.Join(names, ", "))
}

// checkSecondServer refuses a command for a new container that starts a server on the data of a database that is not stopped. Its lock file
// has no effect across containers.
func checkSecondServer(s *fsm.State, w *fsm.Deployment, node string, c api.ExecCommand) error {
	if w.OneShot || len(w.DataVolumes()) == 0 && !w.HasUnmanagedData() || w.DatabaseEngine() == "" {
		return nil
	}
	program := c.Entrypoint
	if program == "" && len(c.Args) > 0 {
		program = c.Args[0]
	}
	informs := slices.ContainsFunc(c.Args, func(arg string) bool { return slices.Contains([]string{"--version", "-V", "-v", "--help", "-?"}, arg) })
	// The official images pass a command that begins with an option to the server.
	if informs || !engine.IsServer(w.DatabaseEngine(), program) && !strings.HasPrefix(program, "-") {
		return nil
	}
	err := errs.New(errs.Conflict, "the command would start a second server on the data of %s, which corrupts it", w.DisplayName())
	sameData := func(o *fsm.Deployment) bool {
		return o.Service == w.Service || o.DatabaseEngine() != "" && o.Spec.SharesVolume(w.Spec)
	}
	switch live := s.Deployment(w.ID); { // w is from before the session began
	case live == nil || !live.Stopped || live.Status == fsm.StatusSuperseded:
		return err.WithHint("stop the database first: %s", w.StopCommand())
	case s.StoppingOn(live, node) || starting(s, w.Project, sameData):
		return err.WithHint("the database is starting or stopping. Wait for that to finish, and stop it if it runs: %s", w.StopCommand())
	}
	return nil
}
