package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Operation says how a deployment was derived from the live one. Such a deployment reuses the live deployment's images
// and variables, as a rollback does: nothing is built, and no migration runs.
type Operation string

// The operations.
const (
	OperationRestart Operation = "restart" // replaces the containers of some services
	OperationStart   Operation = "start"   // starts stopped services
	OperationScale   Operation = "scale"   // changes only replica counts
	OperationUpdate  Operation = "update"  // changes other settings of some services

	OperationAddDatabase     Operation = "add_database"
	OperationUpdateDatabase  Operation = "update_database" // changes an attached database's image or mode
	OperationRemoveDatabase  Operation = "remove_database"
	OperationRotatePasswords Operation = "rotate_passwords" // replaces an attached database's passwords
)

// ServiceUpdate names a service and the settings to change. A nil field leaves its setting unchanged.
type ServiceUpdate struct {
	// Name may be "" if the project has only one service. A single-container project also accepts "web" and its own name.
	Name     string    `json:"name,omitempty"`
	Replicas *Replicas `json:"replicas,omitempty"` // setting a count also starts the service if it is stopped
	Port     *int      `json:"port,omitempty"`
	// Resources replaces all limits.
	Resources *Resources `json:"resources,omitempty"`
	// Health replaces the health check. An interval, timeout or number of retries of 0 keeps the current value.
	Health *Health `json:"health,omitempty"`
	// Volumes replaces the named volumes. An empty list unmounts all of them; their data is kept.
	Volumes []Volume `json:"volumes,omitzero"`
	// Overlap lets several containers of the service use its volumes at the same time.
	Overlap *bool `json:"overlap,omitempty"`
}

// Over returns spec with the update applied to it. It does not change the replica count.
func (u ServiceUpdate) Over(spec Spec) Spec {
	c := &spec.Container
	if u.Port != nil {
		c.Port = *u.Port
	}
	if u.Resources != nil {
		c.Resources = *u.Resources
	}
	if u.Overlap != nil {
		c.Overlap = *u.Overlap
	}
	if u.Health != nil {
		h, old := *u.Health, spec.Health
		h.Interval, h.Timeout, h.Retries = cmp.Or(h.Interval, old.Interval), cmp.Or(h.Timeout, old.Timeout), cmp.Or(h.Retries, old.Retries)
		spec.Health = h
	}
	if u.Volumes != nil {
		named := slices.DeleteFunc(slices.Clone(u.Volumes), Volume.OfImage)
		c.Volumes = append(named, slices.DeleteFunc(c.ImageData(), func(v Volume) bool { return slices.Contains(pathsOf(named), v.Path) })...)
	}
	return spec.sorted()
}

// Update returns what d's operation changes in a service, or nil if it does not name the service.
func (d *Deployment) Update(service string) *ServiceUpdate {
	if i := slices.IndexFunc(d.Updates, func(u ServiceUpdate) bool { return u.Name == service }); i >= 0 {
		return &d.Updates[i]
	}
	return nil
}

// editedPrefix is the prefix of Input for a service whose settings were updated and no longer match its compose file.
// No builder produces an Input with this prefix, so the next deployment of the file always replaces the service.
const editedPrefix = "edited."

// Edited reports whether d runs a Compose service with settings that were changed by an update.
func (d *Deployment) Edited() bool { return strings.HasPrefix(d.Input, editedPrefix) }

// ReplicasOf returns the desired replica count of one of d's services.
func (s *State) ReplicasOf(d *Deployment, service string) Replicas {
	if m := d.Member(service); m != nil && len(m.Replicas) > 0 {
		return Replicas(1 + len(m.Replicas))
	}
	return s.Workload(d, service).Spec.Replicas
}

// Derive returns the deployment, not numbered yet, that an operation on the project would queue. It returns nil if the
// operation would change nothing. For a restart or start, updates holds only names, and an empty list selects all services.
// OperationUpdate becomes OperationScale if only replica counts change.
func (s *State) Derive(p *Project, op Operation, updates []ServiceUpdate) (*Deployment, error) {
	live, err := s.operable(p)
	if err != nil {
		return nil, err
	}
	if !live.HasContainers() && op != OperationUpdate {
		return nil, notContainers(p, string(op))
	}
	if op == OperationRestart && p.Stopped() {
		return nil, stoppedError("project "+p.Name, p.Name)
	}
	if updates, err = s.effective(live, op, updates); err != nil || len(updates) == 0 {
		return nil, err
	}
	// applyProjectStart checks a user's start. A restore must be able to start again what it has stopped.
	if op == OperationUpdate && slices.ContainsFunc(updates, func(u ServiceUpdate) bool { return s.Workload(live, u.Name).Stopped }) {
		if err := s.checkRestoredVariables(p.Name); err != nil {
			return nil, err
		}
	}
	d := s.reuse(live)
	d.Operation, d.Updates, d.EnvIndex = op, updates, cmp.Or(live.EnvIndex, s.envSince(live))
	if op == OperationUpdate && !slices.ContainsFunc(updates, func(u ServiceUpdate) bool { return len(s.EditedKeys(live, u)) > 0 }) {
		d.Operation = OperationScale
	}
	if d.Operation != OperationUpdate {
		d.Base = cmp.Or(live.Base, live.ID)
	}
	switch err := s.checkDatabaseUpdates(live, updates); {
	case err != nil:
		return nil, err
	case op != OperationUpdate:
		return d, nil
	case d.IsParent():
		return d, s.checkUpdatedServices(d)
	case d.Update("") == nil:
		return d, nil
	}
	return d, s.updatePlain(d, live)
}

// checkDatabaseUpdates validates the updates of attached databases. Their other settings belong to their definition.
func (s *State) checkDatabaseUpdates(live *Deployment, updates []ServiceUpdate) error {
	for _, u := range updates {
		w := s.Workload(live, u.Name)
		if w.Attached == "" {
			continue
		}
		if u.Replicas != nil && *u.Replicas != 1 || slices.ContainsFunc(s.EditedKeys(live, u), func(key string) bool { return key == "port" || key == "volumes" || key == "overlap" }) {
			return invalid("services", "the replicas, port and volumes of the database %s cannot be changed", u.Name).
				WithHint("to replicate PostgreSQL, run: kontiki db update %s %s --replicated", live.Project, u.Name)
		}
		if err := u.Over(w.Spec).Validate(); err != nil {
			return inService(u.Name, err)
		}
	}
	return nil
}

// operable returns the project's live deployment. It returns an error if there is none or if another deployment is in
// progress, because an operation queued behind that deployment would restore the old code and settings.
func (s *State) operable(p *Project) (*Deployment, error) {
	if err := s.checkNoDeployment(p); err != nil {
		return nil, err
	}
	live := s.ActiveOf(p)
	if live == nil {
		return nil, errs.New(errs.Conflict, "project %q has no live deployment", p.Name).WithHint("deploy the project first: kontiki deploy")
	}
	return live, nil
}

// checkNoPreviewInProgress returns an error if a preview is in progress. It may yet mount the volumes of a move or restore, and the
// deployment that starts the services again would wait for it.
func (s *State) checkNoPreviewInProgress(p *Project) error {
	for d := range s.DeploymentsOf(p.Name, 0) {
		if d.Preview && !d.Status.Terminal() && s.Has(feature.AwaitPreviews) {
			return errs.New(errs.Conflict, "preview #%d of project %q is in progress", d.Number, p.Name).
				WithHint("wait for it to finish, or cancel it with: kontiki cancel %s", d.ID)
		}
	}
	return nil
}

// checkNoDeployment returns an error if a deployment other than a preview is in progress.
func (s *State) checkNoDeployment(p *Project) error {
	var found *Deployment
	for d := range s.DeploymentsOf(p.Name, 0) {
		if !d.Preview && !d.Status.Terminal() && (found == nil || d.Status == StatusRunning && s.Has(feature.RestoreHints)) { // the others wait for it
			found = d
		}
	}
	if found == nil {
		return nil
	}
	err := errs.New(errs.Conflict, "deployment #%d of project %q is in progress", found.Number, p.Name)
	if s.Has(feature.RestoreHints) && p.Restore != nil && p.Restore.ID == found.ID {
		return err.WithHint("wait for that deployment, which starts the services again after a restore or move; cancelling it leaves them stopped")
	}
	return err.WithHint("wait for that deployment to finish, or cancel it with: kontiki cancel %s", found.ID)
}

func notContainers(p *Project, verb string) error {
	return errs.New(errs.Conflict, "project %q is a static site and has no containers to %s", p.Name, verb).
		WithHint("to take the site offline, run: kontiki maintenance on %s", p.Name)
}

func stoppedError(what, arguments string) error {
	return errs.New(errs.Conflict, "%s is stopped", what).WithHint("start it and try again: kontiki start %s", arguments)
}

// serviceNames returns the names of d's long-running services. A plain deployment has the one service "".
func (d *Deployment) serviceNames() (names []string) {
	if !d.IsParent() {
		return []string{""}
	}
	for _, m := range d.Members {
		if !m.OneShot {
			names = append(names, m.Name)
		}
	}
	return names
}

// applicationNames is like serviceNames, but omits attached databases unless there is nothing else.
func (d *Deployment) applicationNames() []string {
	return slices.DeleteFunc(d.serviceNames(), func(name string) bool { return d.IsParent() && d.Member(name).Attached && !d.OnlyDatabases() })
}

// resolveService maps a service name given by a user to the name stored in the state. It accepts only long-running
// services.
func (d *Deployment) resolveService(name string) (string, error) {
	names := d.serviceNames()
	switch {
	case slices.Contains(names, name):
		return name, nil
	case name == "" && len(d.applicationNames()) == 1, !d.hasNamedServices() && (name == "web" || name == d.Project):
		return d.applicationNames()[0], nil
	case !d.hasNamedServices() && !d.HasAttached():
		return "", errs.New(errs.NotFound, "project %q has no service %q", d.Project, clip(name)).WithField("services").
			WithHint("the project is not a Compose application; omit the service name")
	case name == "":
		return "", invalid("services", "a service name is required, because project %q has several services", d.Project).WithHint("specify one of: %s", strings.Join(names, ", "))
	case d.Member(name) != nil:
		return "", invalid("services", "service %s is a one-shot service", name).WithHint("one-shot services run once per deployment; redeploy to run the service again")
	}
	names[0] = cmp.Or(names[0], "web")
	return "", errs.New(errs.NotFound, "project %q has no service %q", d.Project, clip(name)).WithField("services").
		WithHint("specify one of: %s", strings.Join(names, ", "))
}

// effective resolves the service names in updates, and drops the updates that would change nothing.
func (s *State) effective(live *Deployment, op Operation, updates []ServiceUpdate) (out []ServiceUpdate, err error) {
	all := len(updates) == 0 && op != OperationUpdate
	if all && op == OperationRestart {
		updates = NamedServices(live.applicationNames())
	} else if all {
		updates = NamedServices(live.serviceNames())
	}
	seen := map[string]bool{}
	for _, u := range updates {
		if u.Name, err = live.resolveService(u.Name); err != nil {
			return nil, err
		}
		w := s.Workload(live, u.Name)
		if seen[u.Name] {
			return nil, invalid("services", "%s is specified twice", w.DisplayName()).WithHint("specify each service once")
		}
		seen[u.Name] = true
		if u.Replicas != nil && *u.Replicas == s.ReplicasOf(live, u.Name) && !w.Stopped {
			u.Replicas = nil
		}
		switch starts := op == OperationStart || u.Replicas != nil; {
		case op == OperationStart && !w.Stopped, op == OperationRestart && w.Stopped && all:
		case op == OperationStart && all && live.IsParent() && live.Member(u.Name).ZeroReplicas:
		case op == OperationUpdate && u.Replicas == nil && len(s.EditedKeys(live, u)) == 0:
		case w.Stopped && !starts:
			return nil, stoppedError(w.DisplayName(), strings.TrimSpace(w.Project+" "+w.Service))
		default:
			out = append(out, u)
		}
	}
	return out, nil
}

// NamedServices returns updates that only name services.
func NamedServices(services []string) (updates []ServiceUpdate) {
	for _, name := range services {
		updates = append(updates, ServiceUpdate{Name: name})
	}
	return updates
}

// EditedKeys returns the keys of the settings, other than the replica count, that u changes in a service of d.
func (s *State) EditedKeys(d *Deployment, u ServiceUpdate) []string {
	spec := s.Workload(d, u.Name).Spec
	return spec.ChangedKeys(u.Over(spec))
}

// updated returns the spec of one of live's services after applying u, including the replica count.
func (s *State) updated(live *Deployment, u ServiceUpdate) (Spec, error) {
	w := s.Workload(live, u.Name)
	next := w.clone()
	next.Spec = u.Over(w.Spec)
	next.Spec.Replicas, next.Spec.Env = s.ReplicasOf(live, u.Name), w.OwnEnv()
	if !w.IsImage() && slices.ContainsFunc(s.EditedKeys(live, u), func(key string) bool { return !strings.HasPrefix(key, "health.") }) {
		return Spec{}, invalid("services", "project %q is a static site and has no container to configure", w.Project).WithHint("only the replica count and health check of a static site can be changed")
	}
	if u.Replicas != nil {
		if err := s.checkScale(next, *u.Replicas); err != nil {
			return Spec{}, err
		}
		next.Spec.Replicas = *u.Replicas
	}
	if u.Port != nil && *u.Port == 0 && w.Spec.Container.Port != 0 {
		return Spec{}, invalid("port", "the port of %s cannot be removed", w.DisplayName()).WithHint("use a port from 1 to 65535")
	}
	if change := VolumeChange(w, next.Keeping()); change != "" && u.Volumes != nil {
		return Spec{}, errs.New(errs.Conflict, "%s would start without its data: %s", w.DisplayName(), change).WithField("volumes").
			WithHint("keep the volume at that path, and mount new volumes at other paths")
	}
	next.Spec.Container.Volumes = next.Spec.Container.NamedVolumes() // the image's volumes are added again when the deployment starts
	return next.Spec, nil
}

// checkScale returns an error if the service that w runs cannot have n replicas.
func (s *State) checkScale(w *Deployment, n Replicas) error {
	data := w.Spec.Container.ImageData()
	switch {
	case n == w.Spec.Replicas:
	case n == ReplicasAuto || n < ReplicasAll || n > 1000:
		return invalid("replicas", "invalid replica count").WithHint("use a number from 1 to 1000")
	case w.Service != "" && (n == ReplicasAll || w.Spec.Replicas == ReplicasAll):
		return invalid("replicas", "scaling cannot switch %s between global mode (one replica per node) and a fixed replica count", w.DisplayName()).WithHint("change deploy.mode in the compose file")
	case n == 1:
	case w.Supervised():
		return errPostgresScale(w.DisplayName())
	case len(data) > 0:
		return invalid("replicas", "%s cannot have several replicas: it stores data in the image's volume at %s", w.DisplayName(), data[0].Path).
			WithHint("use one replica to keep the data. If the data does not need to persist, set the replica count in the project's configuration and redeploy")
	case w.Spec.Exclusive() && w.Service != "":
		err := invalid("replicas", "%s cannot have several replicas: it requires exclusive use of its volumes or host ports", w.DisplayName())
		if s.Has(feature.ProcfileServices) && w.Spec.Build.Auto {
			return err.WithHint("if several containers can safely share the volumes and ports, set overlap: true in kontiki.yaml and deploy")
		}
		if s.Has(feature.ExplicitOverlap) {
			return err.WithHint("if several containers can safely share the volumes and ports, deploy a compose file that sets deploy.update_config.order to start-first")
		}
		return err.WithHint("if several containers can safely share the volumes and ports, set deploy.update_config.order to start-first in the compose file")
	}
	return nil
}

// updatePlain applies the update in d.Updates to the spec of d, a deployment without Compose services.
func (s *State) updatePlain(d, live *Deployment) (err error) {
	u := *d.Update("")
	if d.Spec, err = s.updated(live, u); err != nil {
		return err
	}
	d.Scaled = d.Scaled || u.Replicas != nil
	// Mark the changed settings as inherited. Otherwise they would count as coming from the project file, and the next
	// git push would reset them.
	setBy := SetBy{}
	for _, key := range s.EditedKeys(live, u) {
		setBy[key] = SetByInheritance
	}
	if maps.Copy(setBy, live.SetBy); len(setBy) > 0 {
		d.SetBy = setBy
	}
	return d.Spec.Validate()
}

// checkUpdatedServices validates the services that the parent d would have after its updates.
func (s *State) checkUpdatedServices(d *Deployment) error {
	var services []Service
	for _, m := range d.Members {
		w := s.Deployment(m.Deployment)
		if w == nil { // a one-shot service that has been pruned
			services = append(services, Service{ServiceConfig: m.ServiceConfig, Spec: DefaultSpec(), Input: d.RollbackOf})
			continue
		}
		spec, err := s.updated(d, *cmp.Or(d.Update(m.Name), &ServiceUpdate{Name: m.Name}))
		if err != nil {
			return err
		}
		services = append(services, Service{ServiceConfig: m.ServiceConfig, Spec: spec, Input: w.Input, Scheduling: w.Scheduling})
	}
	return CheckServices(services)
}

// applyUpdate applies the operation of the parent deployment d to c, the proposed child deployment for one of its
// services. c starts as a copy of the live child.
func (s *State) applyUpdate(d, c *Deployment) {
	u := d.Update(c.Service)
	if u == nil {
		return
	}
	c.Stopped = false
	if len(s.EditedKeys(d, *u)) > 0 {
		if s.Has(feature.ServiceEdits) {
			c.recordEdits(*u)
		}
		c.Spec, c.Input = u.Over(c.Spec), editedPrefix+d.ID
	}
	if m := d.Member(c.Service); u.Replicas != nil && *u.Replicas != s.ReplicasOf(d, c.Service) {
		m.ScaledFrom = cmp.Or(m.ScaledFrom, max(c.Scale, 1))
		c.setScale(int(*u.Replicas))
	}
}

// setScale sets the number of replicas of the service that the new child c runs.
func (c *Deployment) setScale(n int) {
	if c.Scale = 0; n > 1 {
		c.Scale, c.Spec.Container.ImageVolumes = n, ImageVolumesFresh
	}
}

// keepOperations carries earlier scale and stop commands over to c, the proposed child deployment for one of d's
// services. A scaled service keeps its replica count if d is a rollback, if the compose file does not ask for several replicas, or if d
// only applies variables that do not change the file's count. A stopped service stays stopped, unless the whole project is stopped; deploying such a project starts all
// services.
func (s *State) keepOperations(d, c *Deployment) {
	p, live := s.Project(d.Project), s.ActiveFor(c)
	if live == nil || d.Preview || c.OneShot {
		c.Stopped = c.Stopped || d.Member(c.Service).ZeroReplicas
		if old := s.stoppedMain(d); old != nil && old.Service == "" && d.isMain(c) {
			c.Stopped = true
		}
		// A deployment that was ahead in the queue has removed the service since the variables were applied.
		if from := s.Deployment(d.Rebuilds); from != nil && s.KeepsEdits(d) && d.Reverts == "" && !d.Preview && !c.OneShot {
			s.keepScaleOf(from.Member(c.Service), d, c)
		}
		if s.Has(feature.ProcfileServices) && c.Spec.Build.Auto && slices.Contains(d.Member(c.Service).Routes, Route{}) {
			s.keepScaleOf(s.scaledContainer(d), d, c)
		}
		return
	}
	if d.Operation != "" {
		c.Stopped = live.Stopped
		s.applyUpdate(d, c)
		return
	}
	c.Stopped = live.Stopped && !p.Stopped()
	m, scaled := d.Member(c.Service), s.ActiveOf(p).Member(c.Service)
	switch {
	case m.ZeroReplicas != scaled.ZeroReplicas: // a change of the file overrides what the user did
		c.Stopped = m.ZeroReplicas
		return
	case m.ZeroReplicas:
		c.Stopped = live.Stopped
	}
	s.keepScaleOf(scaled, d, c)
}

// stoppedMain returns a live workload of the project's main services if they are all stopped while others run, and otherwise nil. They stay
// stopped if d turns a single container into named services, or the reverse.
func (s *State) stoppedMain(d *Deployment) (stopped *Deployment) {
	p := s.Project(d.Project)
	live := s.ActiveOf(p)
	if !s.Has(feature.ProcfileServices) || live == nil || !live.IsParent() || d.Preview || d.Operation != "" || p.Stopped() {
		return nil
	}
	for _, w := range s.ActiveWorkloads(p) {
		switch {
		case !live.isMain(w):
		case !w.Stopped:
			return nil
		case !live.Member(w.Service).ZeroReplicas:
			stopped = w
		}
	}
	return stopped
}

// isMain reports whether the workload w of the parent d takes the place of a single container. Without routes, every service but a database does.
func (d *Deployment) isMain(w *Deployment) bool {
	if m := d.Member(d.mainService()); w.Service == "" || m != nil && len(m.Routes) > 0 {
		return w.Service == "" || w.Service == m.Name
	}
	return !w.OneShot && !w.RunsDatabase()
}

// scaledContainer describes the live single container as a member if it has been scaled and d inherits its replica count. Otherwise it returns nil.
func (s *State) scaledContainer(d *Deployment) *Member {
	live := s.ActiveOf(s.Project(d.Project))
	if w := s.Workload(live, ""); w == nil || !w.IsImage() || !s.KeepsScale(d) || s.ReplicasOf(live, "") <= 1 {
		return nil
	}
	return &Member{ScaledFrom: 1, Replicas: make([]string, s.ReplicasOf(live, "")-1)}
}

// keepScaleOf copies the replica count of the member scaled, which may be nil, to the child c of d; see keepOperations.
func (s *State) keepScaleOf(scaled *Member, d, c *Deployment) {
	if m := d.Member(c.Service); scaled != nil && scaled.ScaledFrom > 0 && (c.Scale == 0 || d.RollbackOf != "" || s.KeepsEdits(d) && c.Scale == scaled.ScaledFrom) && c.Spec.Replicas != ReplicasAll && s.checkScale(c, Replicas(1+len(scaled.Replicas))) == nil {
		m.ScaledFrom = cmp.Or(m.ScaledFrom, max(c.Scale, 1))
		c.setScale(1 + len(scaled.Replicas))
	}
}

// RollbackKeepsScale reports whether a service of the rollback d can run as many replicas as it has now.
func (s *State) RollbackKeepsScale(d *Deployment, service string) bool {
	w, live := s.Workload(d, service), s.ActiveOf(s.Project(d.Project))
	// A service that had several replicas may share its volumes again; see startRollback.
	return len(d.Member(service).Replicas) > 0 || w.Spec.Replicas != ReplicasAll && s.checkScale(w, s.ReplicasOf(live, service)) == nil
}

// KeepsScale reports whether d, a deployment without Compose services, inherits the replica count that a user set by
// scaling the live deployment. Only a rollback or a deployment that sets no replica count can inherit it.
func (s *State) KeepsScale(d *Deployment) bool {
	live := s.ActiveOf(s.Project(d.Project))
	if live == nil || !live.Scaled || d.IsChild() || d.Preview || d.Operation != "" || d.Spec.Replicas != ReplicasAuto && (d.RollbackOf == "" || s.Promotes(d)) {
		return false
	}
	fresh := d.Spec.Container.ImageVolumes != ImageVolumesKeep && len(d.Spec.Container.ImageData()) == 0
	return live.Spec.Replicas == 1 || fresh && !d.Spec.Exclusive()
}

// keepScale copies the live deployment's replica count to d if KeepsScale is true, unless d turns a container into a
// static site or the reverse.
func (s *State) keepScale(d *Deployment) {
	if live := s.ActiveOf(s.Project(d.Project)); s.KeepsScale(d) && live.IsImage() == d.IsImage() {
		d.Spec.Replicas, d.Scaled = live.Spec.Replicas, true
	}
}

// OperationSummary describes d's operation, such as "restart web, worker" or "scale web=3". It returns "" if there is none.
func (d *Deployment) OperationSummary() string {
	var parts []string
	for _, u := range d.Updates {
		part := cmp.Or(u.Name, d.Project)
		if u.Replicas != nil {
			part += "=" + u.Replicas.text()
		}
		parts = append(parts, part)
	}
	return strings.TrimSpace(strings.ReplaceAll(string(d.Operation), "_", " ") + " " + strings.Join(parts, ", "))
}

// text returns a resolved replica count as ParseReplicas accepts it.
func (r Replicas) text() string {
	if r == ReplicasAll {
		return "all"
	}
	return strconv.Itoa(int(r))
}

// recoveryDeadline is the minimum deadline of the health check of a workload that MayRecover.
const recoveryDeadline Millis = 60 * 60 * 1000

// MayRecover reports whether w starts, restarts or edits a database with an unchanged health check, or one whose health check is Kontiki's own. It may
// have to replay its log first, as after a restore. Failing the deployment would interrupt that, and every further start would repeat it.
func (s *State) MayRecover(w *Deployment) bool {
	if !w.ManagesData() || !w.HasVolumes() {
		return false
	}
	owner, live := s.Owner(w), s.ActiveFor(w)
	if w.Status != StatusRunning || owner == nil {
		return false
	}
	edits := owner.Operation == OperationUpdate && !slices.ContainsFunc(owner.Updates, func(u ServiceUpdate) bool { return u.Health != nil || u.Port != nil })
	return live != nil && (edits || owner.Base != "" && (live.Stopped || owner.Operation == OperationRestart)) || w.Attached != "" && owner.ChangesDatabase()
}

// PhaseDeadline returns the time limit of a step in d's current phase, or 0 if there is none.
func (s *State) PhaseDeadline(d *Deployment) Millis {
	limit := s.Settings().Deadlines[d.Phase]
	checks := d.Phase == PhaseHealthCheck || d.Phase == PhaseCopyingFiles && d.Replicated()
	if limit > 0 && checks && s.MayRecover(d) {
		return max(limit, recoveryDeadline)
	}
	return limit
}
