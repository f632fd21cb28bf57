package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// An attached database is a service that is not part of the project's source. The live deployment's child is its only record.
// Every deployment that starts takes over the attached databases of the live one, whatever it was derived from, and gives
// their URLs to its own services. A preview gets new ones instead.

// DatabaseCredentials holds the variables of new databases, by service.
type DatabaseCredentials map[string]map[string]Sealed

// Variable returns the name of the variable that holds the URL of the attached database that d runs, or "".
func (d *Deployment) Variable() string {
	if d.Attached == "" || len(d.Connections) == 0 {
		return ""
	}
	return sortedKeys(d.Connections)[0]
}

// OwnEnv returns the deployment's variables without the URLs of attached databases.
func (d *Deployment) OwnEnv() map[string]Sealed {
	env := maps.Clone(d.Spec.Env)
	for name := range d.Connections {
		delete(env, name)
	}
	return env
}

// HasAttached reports whether one of d's services is an attached database. d may be nil.
func (d *Deployment) HasAttached() bool {
	return d != nil && slices.ContainsFunc(d.Members, func(m Member) bool { return m.Attached })
}

// OnlyDatabases reports whether d runs attached databases for a project that has not been deployed yet. d may be nil.
func (d *Deployment) OnlyDatabases() bool { return d != nil && d.Source.Type == SourceNone }

// AttachedDatabases returns the workloads of a project's attached databases, sorted by service.
func (s *State) AttachedDatabases(project string) []*Deployment {
	live := s.ActiveOf(s.Project(project))
	if !live.HasAttached() {
		return nil
	}
	return slices.DeleteFunc(s.Workloads(live), func(w *Deployment) bool { return w.Attached == "" })
}

// PreviewDatabases returns the production databases for which the builder of d must generate the credentials of an empty
// copy. The preview of a pull request keeps the copies that it already has.
func (s *State) PreviewDatabases(d *Deployment) []*Deployment {
	if d.IsChild() || !d.Preview && !IsPreviewName(d.Project) {
		return nil
	}
	own := s.keptDatabases(d)
	return slices.DeleteFunc(s.AttachedDatabases(ParentProject(d.Project)), func(w *Deployment) bool {
		return slices.ContainsFunc(own, func(o *Deployment) bool { return o.Service == w.Service || o.Variable() == w.Variable() })
	})
}

// PreviewMigrates reports whether the preview d gets its own SQL database, on which it can run its release command.
func (s *State) PreviewMigrates(d *Deployment) bool {
	return slices.ContainsFunc(s.PreviewDatabases(d), func(w *Deployment) bool { return w.Attached != EngineRedis })
}

// keptDatabases returns the live attached databases that d takes over.
func (s *State) keptDatabases(d *Deployment) []*Deployment {
	return slices.DeleteFunc(s.AttachedDatabases(d.Project), func(w *Deployment) bool {
		return d.Preview || d.Operation == OperationRemoveDatabase && d.Update(w.Service) != nil
	})
}

// databaseChildren returns a child of d, not yet started, for each attached database that d will have.
func (s *State) databaseChildren(d *Deployment, credentials DatabaseCredentials) (out []*Deployment) {
	for _, w := range s.keptDatabases(d) {
		out = append(out, d.keepDatabase(w))
	}
	if change := d.Database; change != nil && d.Operation == OperationAddDatabase {
		out = append(out, d.newDatabase(*change))
	}
	for _, w := range s.PreviewDatabases(d) {
		env, image := credentials[w.Service], Image{Reference: w.Source.Image.Reference, Credential: w.Source.Image.Credential}
		if _, generated := env[w.Variable()]; !generated {
			continue
		}
		if IsPreviewName(d.Project) && image.Credential != "" {
			image.Credential = s.previewCredential(d.Project)
		}
		spec := w.Spec
		spec.Env, spec.Container.Volumes = env, spec.Container.NamedVolumes()
		c := d.newDatabase(DatabaseChange{Service: w.Service, Engine: w.Attached, Variable: w.Variable(), Image: &image, Spec: spec})
		c.ClusterWide = w.ClusterWide // the image was chosen by the user who added the database
		out = append(out, c)
	}
	return out
}

func (d *Deployment) newDatabase(change DatabaseChange) *Deployment {
	c := d.newChild(Service{Name: change.Service, Image: change.Image, Spec: change.Spec, Input: d.ID})
	c.Attached, c.Connections = change.Engine, map[string]string{change.Variable: d.ID}
	return c
}

// keepDatabase returns a child that runs the same database as w. Unless d changes it, w keeps running instead.
func (d *Deployment) keepDatabase(w *Deployment) *Deployment {
	service := Service{Name: w.Service, Spec: w.Spec, Input: w.Input, Scheduling: w.Scheduling}
	connections := w.Connections
	if change := d.Database; change != nil && change.Service == w.Service {
		if d.Operation == OperationRotatePasswords {
			service.Spec.Env, service.Input, connections = change.Spec.Env, d.ID, map[string]string{change.Variable: d.ID}
		}
		service.Image, service.Spec.Container.Postgres = change.Image, change.Spec.Container.Postgres
		// If only the tag is pulled again, the two images decide whether the database restarts.
		if service.Spec.Container.Postgres != w.Spec.Container.Postgres || change.Image != nil && change.Image.Reference != w.Source.Image.Reference {
			service.Input = d.ID
		}
	}
	c := d.newChild(service)
	c.Attached, c.Connections, c.Edits = w.Attached, connections, w.Edits
	if service.Image == nil {
		c.Source, c.Artifact, c.RollbackOf, c.ClusterWide = w.Source, w.Artifact, w.ID, w.ClusterWide
	}
	return c
}

// connect replaces the database URLs in the variables of d with those of the databases.
func (d *Deployment) connect(databases []*Deployment) {
	if len(databases)+len(d.Connections) == 0 {
		return
	}
	d.Spec.Env, d.Connections = d.OwnEnv(), nil
	for _, w := range databases {
		if name := w.Variable(); d.Receives(name) {
			d.Spec.Env, d.Connections = envOver(d.Spec.Env, map[string]Sealed{name: w.Spec.Env[name]}), merge(d.Connections, w.Connections)
		}
	}
}

// Receives reports whether d gets the URL of an attached database in the variable. A named service does not if it sets the
// variable itself, is a database, or is not on the project network. A Procfile's process has only copies of the project's variables.
func (d *Deployment) Receives(variable string) bool {
	_, own := d.OwnEnv()[variable]
	return d.Service == "" || (!own || d.Spec.Build.Auto) && d.DatabaseEngine() == "" && d.Spec.Network.Private
}

// databaseChange describes how next would leave an attached database for one in its compose file, as after a revert of that file, or
// returns "".
func (s *State) databaseChange(live, next *Deployment) string {
	for _, db := range s.AttachedDatabases(next.Project) {
		name := db.Variable()
		if _, own := next.OwnEnv()[name]; !own || live.Connections[name] == "" {
			continue
		}
		for _, w := range s.Workloads(s.Owner(next)) {
			if w.Attached == "" && w.DatabaseEngine() == db.Attached && db.Attached != EngineRedis { // a Redis URL often gets a suffix
				return fmt.Sprintf("the compose file sets %s, so the service would leave the database %s, and may write to service %s instead", name, db.Service, w.Service)
			}
		}
	}
	return ""
}

// keepConnections returns the earlier workload old without its own values for the database URLs that its service now receives. A
// rollback must not send the service back to the database that it used before.
func (s *State) keepConnections(old *Deployment, databases []*Deployment) *Deployment {
	live, kept := s.ActiveFor(old), *old
	for _, w := range databases {
		if name := w.Variable(); live != nil && live.Connections[name] != "" && old.Connections[name] == "" {
			kept.Spec.Env = maps.Clone(kept.Spec.Env)
			delete(kept.Spec.Env, name)
		}
	}
	return &kept
}

// reconnects reports whether d updates the database URLs of a service. An operation changes only what it names, so the URL of a
// removed database stays until the service is next deployed or restarted.
func (d *Deployment) reconnects(service string) bool {
	return d.Operation == "" || d.issuesURL() || d.Operation == OperationRestart && d.Update(service) != nil
}

// needsURLs reports whether d is a job that parent must prepare again, because it lacks the URLs of the databases.
func (d *Deployment) needsURLs(parent *Deployment, databases []*Deployment) bool {
	connected := *d
	connected.connect(databases)
	return d.IsJob() && parent.reconnects(d.Service) && !maps.Equal(connected.Connections, d.Connections)
}

// addDatabases makes the databases services of the parent d, in place of those that d was derived with. The services in children get
// their URLs and wait for them to be healthy. The databases are then added to children.
func (s *State) addDatabases(d *Deployment, children map[string]*Deployment, databases []*Deployment) {
	var members []Member
	for _, m := range d.Members {
		if m.Attached {
			continue
		}
		if d.HasAttached() {
			m.DependsOn = slices.DeleteFunc(slices.Clone(m.DependsOn), func(dep Dependency) bool { return d.Member(dep.Service).Attached })
		}
		c := children[m.Name]
		if c != nil && d.reconnects(m.Name) {
			c.connect(databases)
		}
		for _, w := range databases {
			if c == nil || c.DatabaseEngine() == "" {
				m.DependsOn = append(slices.Clip(m.DependsOn), Dependency{Service: w.Service, Condition: ServiceHealthy})
			}
		}
		members = append(members, m)
	}
	for _, c := range databases {
		m := Member{Name: c.Service, Attached: true}
		if live := s.ActiveFor(c); live != nil {
			m.Deployment = live.ID // until startChildren has compared the two
		}
		members, children[c.Service] = append(members, m), c
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	d.connect(databases)
	d.Members, d.Database = members, nil
}

// attachToContainer turns the deployment of a single container into a parent with an unnamed service, if it has its image and
// the project has attached databases, or it must stay stopped. Like tx.replicate, it leaves the artifact and spec in the parent.
func (t *tx) attachToContainer(d *Deployment, credentials DatabaseCredentials) {
	if d.IsChild() || d.IsParent() || !d.AwaitsPlacement() {
		return
	}
	s := t.state()
	p, databases := s.Project(d.Project), s.databaseChildren(d, credentials)
	live, attached := s.ActiveOf(p), len(databases) > 0 || d.Operation == OperationRemoveDatabase
	old := cmp.Or(s.Workload(live, ""), s.stoppedMain(d))
	stopped := old != nil && old.Stopped && !d.Preview
	pending := stopped && (d.Operation != "" || d.RollbackOf == live.ID) && old.Tasks.Done < s.TaskCount(old)
	if !attached && (s.stoppedMain(d) == nil || !d.IsImage()) {
		d.TasksPending = d.TasksPending || pending && old.IsChild() && t.has(feature.ProcfileServices) // its database has been removed
		return
	}
	if err := checkBeside(databases, d); err != nil {
		t.giveUp(d, "", err)
		return
	}
	if d.WaitingFor = ""; attached {
		d.Spec.Network.Private, d.Spec.Network.Shared = true, false
	}
	d.connect(databases)
	c := t.unnamedChild(d)
	c.Input, c.Connections = d.ID, d.Connections
	if d.Preview && !s.PreviewMigrates(d) {
		c.Spec.Container.Release = nil
	}
	if c.Scale > 1 && !d.CanShareNodes() { // each replica keeps its own node and volumes
		c.Scale, c.Spec.Replicas = 0, d.Spec.Replicas
	}
	children := map[string]*Deployment{}
	s.addDatabases(d, children, databases)
	t.startChildren(d, children)

	untouched := d.Operation != "" && d.Update("") == nil
	if untouched && !d.issuesURL() {
		d.Member("").Deployment, d.Member("").Replicas = live.Member("").Deployment, live.Member("").Replicas
		return
	}
	if stopped { // as for a Compose service; see keepOperations
		c.Stopped = untouched || d.Operation == "" && !p.Stopped()
		c.TasksPending = c.TasksPending || pending
	}
	t.startChild(d, c)
}

// checkBeside returns an error if one of the workloads cannot be in a project with the attached databases. A workload may be a
// deployment of a single container or a site.
func checkBeside(databases []*Deployment, workloads ...*Deployment) *errs.Error {
	for _, db := range databases {
		remove := "or remove the database: kontiki db remove " + db.Project + " " + db.Service
		for _, w := range workloads {
			switch {
			case w.Attached != "":
			case w.Artifact != nil && !w.IsImage():
				return errs.New(errs.Conflict, "a static site cannot be deployed to a project that has the database %s", db.Service).
					WithHint("deploy the site as another project, %s", remove)
			case w.Service == "" && w.Spec.Container.Options().HostNetwork:
				return errs.New(errs.Conflict, "a container on the host network cannot reach the database %s", db.Service).WithField("network_mode").
					WithHint("remove network_mode, %s", remove)
			case w.answersTo(db.Service):
				return errs.New(errs.Conflict, "%s uses the name %s, which belongs to a database that was added with kontiki db add", w.DisplayName(), db.Service).
					WithField("services").WithHint("use another name, %s", remove)
			case w.redirects(db.Service):
				return errs.New(errs.Conflict, "%s has %s in extra_hosts, which hides the database of that name", w.DisplayName(), db.Service).
					WithField("extra_hosts").WithHint("remove the entry, %s", remove)
			case w.Spec.SharesVolume(db.Spec):
				return errs.New(errs.Conflict, "%s mounts volume %q, which belongs to the database %s", w.DisplayName(), db.Spec.Container.Volumes[0].Name, db.Service).
					WithField("volumes").WithHint("rename the volume, %s", remove)
			}
		}
	}
	return nil
}

// checkBesideDatabases is checkBeside for a deployment whose artifact or services are known, and the databases that it takes over.
func (s *State) checkBesideDatabases(d *Deployment) error {
	if err := checkBeside(s.keptDatabases(d), s.Workloads(d)...); err != nil {
		return err
	}
	return nil
}

// answersTo reports whether a name resolves to the workload in the project network.
func (d *Deployment) answersTo(name string) bool {
	names := append([]string{d.Service, d.Spec.Container.Options().Hostname}, d.Spec.Network.Aliases...)
	for _, m := range d.Spec.Network.Networks {
		names = append(names, m.Aliases...)
	}
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}

// redirects reports whether the workload's hosts file has a name, which takes precedence over the project network.
func (d *Deployment) redirects(name string) bool {
	return slices.ContainsFunc(d.Spec.Container.Options().ExtraHosts, func(entry string) bool {
		host, _, _ := strings.Cut(entry, ":")
		return strings.EqualFold(host, name)
	})
}

// checkDatabaseVariables returns an error if env sets a variable that holds the URL of an attached database.
func (s *State) checkDatabaseVariables(project string, env map[string]Sealed, setBy SetBy) error {
	for _, w := range s.AttachedDatabases(project) {
		name := w.Variable()
		if _, set := env[name]; set && cmp.Or(setBy[EnvKey(name)], SetByRequest) == SetByRequest {
			return errs.New(errs.Conflict, "variable %s holds the URL of the database %s, and cannot be set", name, w.Service).WithField("env").
				WithHint("use another name, or remove the database: kontiki db remove %s %s", project, w.Service)
		}
	}
	return nil
}

// finishDatabaseChange applies the default snapshot schedule to the project if d has added a database, and moves the volumes of one
// that d has removed to the trash.
func (t *tx) finishDatabaseChange(d *Deployment) {
	if p := *t.state().Project(d.Project); d.Operation == OperationAddDatabase && !p.DefaultSnapshots {
		p.DefaultSnapshots = true
		put(t, tableProjects, &p, &p.Indexes)
	}
	if d.Operation != OperationRemoveDatabase {
		return
	}
	w := t.state().Workload(t.state().Deployment(d.Replaced), d.Updates[0].Name)
	for _, r := range t.state().Project(d.Project).Volumes {
		if w.mounts(r.Name) {
			t.discardVolume(d.Project, r, "database "+w.Service+" removed by "+d.Actor)
			t.holdBackupOf(d.Project, r)
		}
	}
}
