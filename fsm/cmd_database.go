package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

// DatabaseChange is an attached database to add, or the new image and mode of one.
type DatabaseChange struct {
	Service  string         `cbor:"service"`
	Engine   DatabaseEngine `cbor:"engine,omitempty"`
	Variable string         `cbor:"variable,omitempty"` // holds the URL, in Spec.Env
	Image    *Image         `cbor:"image,omitempty"`    // nil keeps the current image
	Spec     Spec           `cbor:"spec"`               // an update uses only Container.Postgres and Env
}

// DatabaseAdd queues a deployment that attaches a database to a project. Its result is a DeploymentCreated.
type DatabaseAdd struct {
	ID       string         `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project  string         `cbor:"project"`
	Create   bool           `cbor:"create,omitempty"` // create the project if it does not exist
	Database DatabaseChange `cbor:"database"`
	// ReuseVolume starts the database on a volume that the project has and no service mounts.
	ReuseVolume bool `cbor:"reuse_volume,omitempty"`
	ClusterWide bool `cbor:"cluster_wide,omitempty"` // see Origin
}

// Kind implements Body.
func (DatabaseAdd) Kind() Kind { return "database.add" }

// DatabaseUpdate queues a deployment that changes the image, mode or passwords of an attached database. Its result is a DeploymentCreated,
// which names the live deployment if nothing changes.
type DatabaseUpdate struct {
	ID      string       `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project string       `cbor:"project"`
	Service string       `cbor:"service,omitempty"` // "" for the only database
	Image   *Image       `cbor:"image,omitempty"`   // nil keeps the image; the current reference is pulled again
	Mode    PostgresMode `cbor:"mode,omitempty"`    // "" keeps the mode
	// Env replaces the database's variables, which hold its passwords and URL. It excludes Image and Mode.
	Env         map[string]Sealed `cbor:"env,omitempty"`
	ClusterWide bool              `cbor:"cluster_wide,omitempty"`
}

// Kind implements Body.
func (DatabaseUpdate) Kind() Kind { return "database.update" }

// DatabaseRemove queues a deployment that stops an attached database and moves its volumes to the trash. Its result is a
// DeploymentCreated.
type DatabaseRemove struct {
	ID      string `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project string `cbor:"project"`
	Service string `cbor:"service,omitempty"` // "" for the only database
}

// Kind implements Body.
func (DatabaseRemove) Kind() Kind { return "database.remove" }

func init() {
	registerAt(Level9, true, func(t *tx, cmd Command, b DatabaseAdd) (any, error) {
		return t.queueDatabaseChange(cmd, b.ID, b.Derive)
	}, func(b DatabaseAdd) string { return b.Project })
	registerAt(Level9, true, func(t *tx, cmd Command, b DatabaseUpdate) (any, error) {
		return t.queueDatabaseChange(cmd, b.ID, b.Derive)
	}, func(b DatabaseUpdate) string { return b.Project })
	registerAt(Level9, true, func(t *tx, cmd Command, b DatabaseRemove) (any, error) {
		return t.queueDatabaseChange(cmd, b.ID, b.Derive)
	}, func(b DatabaseRemove) string { return b.Project })
}

func (b DatabaseAdd) changes(*State) []string {
	return []string{clip(b.Database.Service) + " (" + clip(string(b.Database.Engine)) + ")"}
}

func (b DatabaseUpdate) changes(s *State) (out []string) {
	w, err := s.attachedDatabase(b.Project, b.Service)
	if err != nil {
		return nil
	}
	if b.Image != nil {
		out = append(out, transition(w.Service+" image", w.Source.Image.Reference, clip(b.Image.Reference)))
	}
	if len(b.Env) > 0 {
		out = append(out, w.Service+" passwords")
	}
	if b.Mode != "" {
		out = append(out, transition(w.Service+" mode", string(w.Spec.Container.Postgres), clip(string(b.Mode))))
	}
	return out
}

func (b DatabaseRemove) changes(s *State) []string {
	if w, err := s.attachedDatabase(b.Project, b.Service); err == nil {
		return []string{w.Service}
	}
	return nil
}

func (t *tx) queueDatabaseChange(cmd Command, id string, derive func(*State) (*Deployment, error)) (any, error) {
	s := t.state()
	if err := checkNewID(s, id); err != nil {
		return nil, err
	}
	d, err := derive(s)
	if err != nil {
		return nil, err
	}
	if d.Status == StatusActive {
		return DeploymentCreated{ID: d.ID, Number: d.Number, Unchanged: true}, nil
	}
	older, err := t.checkQueue(d.Project)
	if err == nil && s.Project(d.Project) == nil {
		err = t.createProject(ProjectCreate{Name: d.Project})
	}
	if err != nil {
		return nil, err
	}
	t.enqueue(d, cmd.Actor, older, eventQueuedOperation, d.OperationSummary())
	return DeploymentCreated{ID: d.ID, Number: d.Number}, nil
}

// ChangesDatabase reports whether d adds, updates or removes an attached database. A later deployment does not include that change.
func (d *Deployment) ChangesDatabase() bool {
	return d.issuesURL() || d.Operation == OperationUpdateDatabase || d.Operation == OperationRemoveDatabase
}

// issuesURL reports whether d is an operation that gives all services a new database URL.
func (d *Deployment) issuesURL() bool {
	return d.Operation == OperationAddDatabase || d.Operation == OperationRotatePasswords
}

// databaseOperation returns a deployment that runs what live does, and applies an operation to a database.
func (s *State) databaseOperation(live *Deployment, id string, op Operation, service string) *Deployment {
	d := s.reuse(live)
	d.ID, d.Operation, d.Updates = id, op, NamedServices([]string{service})
	d.EnvIndex, d.Base = cmp.Or(live.EnvIndex, s.envSince(live)), cmp.Or(live.Base, live.ID)
	return d
}

// Derive returns the deployment, not numbered yet, that the command would queue.
func (b DatabaseAdd) Derive(s *State) (*Deployment, error) {
	p, db := s.Project(b.Project), b.Database
	switch {
	case p == nil && !b.Create:
		return nil, notFound("project", b.Project)
	case p == nil:
		p = &Project{Name: b.Project}
	case IsPreviewName(p.Name):
		return nil, notForPreview(p.Name, "databases other than those of its project")
	}
	if err := cmp.Or(CheckName("project", p.Name), db.check(s, p.Name), s.checkNoDeployment(p)); err != nil {
		return nil, err
	}
	d := &Deployment{ID: b.ID, Project: p.Name, Source: Source{Type: SourceNone}, Spec: DefaultSpec()}
	d.Operation, d.Updates = OperationAddDatabase, NamedServices([]string{db.Service})
	d.Members = []Member{{Name: db.Service, Deployment: ChildID(b.ID, db.Service), Attached: true}}
	switch live := s.ActiveOf(p); {
	case live == nil:
	case !live.HasContainers():
		return nil, errs.New(errs.Conflict, "project %q is a static site, which cannot connect to a database", p.Name).WithHint("add the database to a project that runs a container")
	case !live.hasNamedServices() && live.Spec.Container.Options().HostNetwork:
		return nil, errs.New(errs.Conflict, "project %q is on the host network, and could not reach the database", p.Name).WithHint("remove network_mode, deploy, and try again")
	case len(live.Members) >= MaxServices:
		return nil, invalid("name", "the project already has %d services, which is the limit", len(live.Members)).WithHint("split the services into several projects")
	default:
		d = s.databaseOperation(live, b.ID, OperationAddDatabase, db.Service)
	}
	d.Database, d.ClusterWide = &db, b.ClusterWide
	if err := b.checkNames(s, p); err != nil || !b.ReuseVolume {
		return d, err
	}
	return d, s.checkDatabaseClients(p)
}

var databaseName = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$`)

// CheckDatabaseName validates the service name of an attached database, which is also its host name.
func CheckDatabaseName(name string) error {
	if databaseName.MatchString(name) && name != "localhost" && name != "web" { // web is another name for a single container
		return nil
	}
	return invalid("name", "invalid database name %q", clip(name)).WithHint("use at most 40 lower-case letters, digits and hyphens, starting with a letter, other than web and localhost")
}

func (c DatabaseChange) check(s *State, project string) error {
	if err := cmp.Or(CheckDatabaseName(c.Service), CheckEnvName("variable", c.Variable)); err != nil {
		return err
	}
	container := c.Spec.Container
	if _, set := c.Spec.Env[c.Variable]; !set || c.Engine.Port() == 0 || c.Image == nil || len(container.Volumes) == 0 || container.Compose == nil ||
		c.Spec.Replicas != 1 || container.Overlap || !c.Spec.Network.Private || (c.Engine == EnginePostgres) != (container.Postgres != "") {
		return errs.New(errs.BadCommand, "the definition of database %s is incomplete", c.Service)
	}
	return cmp.Or(CheckServices([]Service{{Name: c.Service, Spec: c.Spec, Input: "new"}}), s.checkDatabaseImage(project, c.Engine, c.Image),
		s.checkDatabaseMode(container.Postgres))
}

func (s *State) checkDatabaseMode(mode PostgresMode) error {
	if err := s.CheckReplicationNodes(nil); mode == PostgresReplicated && err != nil {
		return err.WithField("replicated").WithHint("add nodes, or omit --replicated; you can turn it on later with kontiki db update")
	}
	return Spec{Container: Container{Postgres: mode}}.validatePostgres()
}

func (s *State) checkDatabaseImage(project string, engine DatabaseEngine, image *Image) error {
	if other := EngineOfImage(image.Reference); other != "" && other != engine {
		return invalid("image", "image %s runs %s, not %s", clip(image.Reference), other, engine).WithHint("use an image of %s", engine)
	}
	if err := CheckPostgresVersion(PostgresMajorOfTag(image.Reference)); engine == EnginePostgres && err != nil {
		return errs.From(err).WithHint("use a newer image, and load older data with kontiki db import")
	}
	if _, tag := splitImage(image.Reference); engine == EngineMariaDB && floatingSeries.MatchString(tag) && !strings.Contains(image.Reference, "@") {
		return invalid("image", "the tag of %s moves between release series, which cannot open each other's data", clip(image.Reference)).WithHint("use a tag that names the series, such as 11.4")
	}
	return s.CheckSource(project, Source{Type: SourceImage, Image: image})
}

// checkNames returns an error if the project already has the database's service, variable or volume. Its hint offers names that
// are free.
func (b DatabaseAdd) checkNames(s *State, p *Project) error {
	db, live, env := b.Database, s.ActiveOf(p), p.Env
	if live != nil {
		env = s.CurrentEnv(p, live)
	}
	hasVariable := func(name string) bool {
		_, set := env[name]
		_, ofProject := p.Env[name]
		return set || ofProject || slices.ContainsFunc(s.AttachedDatabases(p.Name), func(w *Deployment) bool { return w.Variable() == name })
	}
	hasService := func(name string) bool {
		resolves := func(w *Deployment) bool { // a single container has its project's name, also in the projects that link to it
			return w.answersTo(name) || w.redirects(name) || !b.ReuseVolume && (w.Service == "" && name == p.Name || slices.Contains(w.Spec.Network.Links, name))
		}
		return slices.ContainsFunc(s.Workloads(live), resolves) || live != nil && live.Member(name) != nil
	}
	mounted := func(volume string) bool { return len(s.volumeUsers(p, []string{volume})) > 0 }
	hasVolume := func(name string) bool {
		return mounted(name) || slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == name })
	}
	volume := db.Spec.Container.Volumes[0].Name
	name, variable := db.Service, db.Variable
	for i := 2; hasService(name) || hasVolume(strings.Replace(volume, db.Service, name, 1)); i++ {
		name = db.Service + strconv.Itoa(i)
	}
	restored := func(name string) bool {
		volume, _, _ := s.unstartedDatabase(p, func(_, variable string) bool { return variable == name })
		return volume != ""
	}
	for i := 0; hasVariable(variable) || restored(variable); i++ {
		variable = strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + strings.Repeat("_", i+1) + "URL"
	}
	offer := "kontiki db add " + p.Name + " " + string(db.Engine) + " --name " + name + " --variable " + variable
	switch {
	case b.ReuseVolume && (hasService(db.Service) || mounted(volume)):
		return errs.New(errs.Exists, "cannot reuse volume %s: project %q already has a service named %s, or one that mounts it", volume, p.Name, db.Service).WithField("name").
			WithHint("see which service uses the volume: kontiki volume list %s", p.Name)
	case hasService(db.Service) && live.Member(db.Service) == nil && (db.Service != p.Name || len(live.Members) > 0):
		return errs.New(errs.Exists, "project %q already uses the name %s as a host name, an alias, a link or in extra_hosts", p.Name, db.Service).WithField("name").
			WithHint("use another name: %s", offer)
	case hasService(db.Service):
		return errs.New(errs.Exists, "project %q already has a service named %s", p.Name, db.Service).WithField("name").WithHint("use another name: %s", offer)
	case hasVariable(db.Variable) && b.ReuseVolume: // another name would start an empty database
		return errs.New(errs.Exists, "project %q already has the variable %s", p.Name, db.Variable).WithField("variable").
			WithHint("remove it with kontiki env unset, or add --variable %s", variable)
	case hasVariable(db.Variable):
		return errs.New(errs.Exists, "project %q already has the variable %s", p.Name, db.Variable).WithField("variable").
			WithHint("remove it with kontiki env unset, or use another name: %s", offer)
	case mounted(volume):
		return errs.New(errs.Exists, "project %q already mounts a volume named %s", p.Name, volume).WithField("name").WithHint("use another name: %s", offer)
	case hasVolume(volume) && s.reuseConflict(p, db) != "":
		err := errs.New(errs.Exists, "project %q already has a volume named %s, which this database cannot use: %s", p.Name, volume, s.reuseConflict(p, db)).WithField("name")
		if w := p.VolumeWriters[volume]; w.Engine != "" && !w.Declared {
			return err.WithHint("to start the image that wrote the data, run: %s; or use another name: %s", w.AddCommand(p.Name, volume), offer)
		}
		return err.WithHint("open the data with the image and service that wrote it, and move it with kontiki db dump and kontiki db import; or use another name: %s", offer)
	case hasVolume(volume) && !b.ReuseVolume:
		return errs.New(errs.Exists, "project %q already has a volume named %s", p.Name, volume).WithField("name").
			WithHint("start the database on that data with --reuse-volume, or use another name: %s", offer)
	case !hasVolume(volume) && b.ReuseVolume:
		return errs.New(errs.NotFound, "project %q has no volume %s to reuse", p.Name, volume).WithField("reuse_volume").
			WithHint("select its database with --name, or restore it from the trash first; see kontiki volume trash list %s", p.Name)
	}
	running := func(w *Deployment) bool { return w.Attached == "" && !w.Stopped && !w.OneShot }
	skipped := func(r VolumeRecord) bool { return r.Name == volume && s.skippedBase(p, r) != nil }
	if slices.ContainsFunc(p.Volumes, skipped) && slices.ContainsFunc(s.ActiveWorkloads(p), running) {
		return errs.New(errs.Conflict, "volume %s was restored without some of its archived commits, and the application would write to it before they are recovered", volume).
			WithHint("run `kontiki stop %[1]s`, add the database, have an operator follow its warning, and then run `kontiki start %[1]s`", p.Name)
	}
	if other, _, command := s.unstartedDatabase(p, func(_, variable string) bool { return variable == db.Variable }); other != "" && !b.ReuseVolume {
		return errs.New(errs.Exists, "%s belongs to the restored database in volume %s, and the new one would be empty", db.Variable, other).WithField("variable").
			WithHint("start the restored one: `%s`. To add an empty one, choose another --variable, or remove that volume with kontiki volume delete", command)
	}
	return nil
}

// reuseConflict describes why a new database would not find or open the data in the project's volume of the same name, or returns "".
// A server that finds no data starts empty.
func (s *State) reuseConflict(p *Project, db DatabaseChange) string {
	volume := db.Spec.Container.Volumes[0]
	for _, r := range p.Volumes {
		if r.Name == volume.Name && r.Path != "" && r.Path != volume.Path {
			return "it was mounted at " + r.Path + ", and the image keeps its data in " + volume.Path
		}
	}
	if writer := p.VolumeWriters[volume.Name]; writer.Engine != "" {
		return writer.reuseConflict(db)
	}
	for w := range s.WorkloadsOf(p.Name) { // newest first
		switch {
		case !w.mounts(volume.Name) || w.Status.InVain():
		case w.Attached == "":
			return "it holds the data of " + w.DisplayName() + ", which was not added with kontiki db add"
		default:
			return ""
		}
	}
	return ""
}

// attachedDatabase is AttachedDatabase for a change, which no deployment may precede.
func (s *State) attachedDatabase(project, service string) (*Deployment, error) {
	w, err := s.AttachedDatabase(project, service)
	if err != nil {
		return nil, err
	}
	return w, s.checkNoDeployment(s.Project(project))
}

// AttachedDatabase returns the workload of an attached database. service is "" for the project's only database.
func (s *State) AttachedDatabase(project, service string) (*Deployment, error) {
	p := s.Project(project)
	if p == nil {
		return nil, notFound("project", project)
	}
	db, err := s.Database(p, service)
	switch {
	case err != nil:
		return nil, err
	case IsPreviewName(project):
		return nil, notForPreview(project, "databases other than those of its project")
	case !db.Attached:
		return nil, errs.New(errs.Conflict, "%s was not added with kontiki db add", db.Workload.DisplayName()).WithHint("change it in the project's source, and deploy")
	}
	return db.Workload, nil
}

// Derive returns the deployment, not numbered yet, that the command would queue, or the live one if it would change nothing.
func (b DatabaseUpdate) Derive(s *State) (*Deployment, error) {
	w, err := s.attachedDatabase(b.Project, b.Service)
	if err != nil {
		return nil, err
	}
	live, change := s.ActiveOf(s.Project(b.Project)), DatabaseChange{Service: w.Service, Image: b.Image}
	change.Spec.Container.Postgres = cmp.Or(b.Mode, w.Spec.Container.Postgres)
	if len(b.Env) > 0 {
		return b.rotation(s, live, w, change)
	}
	g := s.GroupOf(w)
	unreplicates := b.Image == nil && w.Replicated() && (g == nil || !s.hasStandby(g)) // replication may refuse restored data
	switch {
	case b.Mode != "" && w.Attached != EnginePostgres:
		return nil, invalid("replicated", "only PostgreSQL can be replicated, and service %s runs %s", w.Service, w.Attached).WithHint("omit the setting")
	case b.Image == nil && change.Spec.Container.Postgres == w.Spec.Container.Postgres:
		return live, nil
	case w.Stopped && !unreplicates && (b.Image == nil || w.Replicated()): // it may be stopped because it cannot start with its image
		return nil, stoppedError(w.DisplayName(), w.Project+" "+w.Service)
	case w.Stopped:
		if err := s.checkDatabaseClients(s.Project(b.Project)); err != nil {
			return nil, err
		}
	}
	if b.Image != nil {
		if change.Image = new(*b.Image); b.Image.Reference == w.Source.Image.Reference {
			change.Image.Pull, change.Image.Credential = PullAlways, cmp.Or(b.Image.Credential, w.Source.Image.Credential)
		}
		if err := s.checkDatabaseImage(b.Project, w.Attached, change.Image); err != nil {
			return nil, err
		}
	}
	d := s.databaseOperation(live, b.ID, OperationUpdateDatabase, w.Service)
	d.Database, d.ClusterWide = &change, b.ClusterWide
	if err := s.checkPostgresData(d.keepDatabase(w)); err != nil {
		return nil, err
	}
	if b.Image != nil {
		if conflict := imageConflict(w.Attached, w.Source.Image, b.Image); conflict != "" {
			return nil, s.refuseUpgrade(d.keepDatabase(w), conflict)
		}
	}
	if change.Spec.Container.Postgres == w.Spec.Container.Postgres {
		return d, nil
	}
	return d, s.checkDatabaseMode(b.Mode)
}

// rotation is Derive for new passwords of the database w. The database applies them when it starts, so a failed deployment restores
// the previous ones.
func (b DatabaseUpdate) rotation(s *State, live, w *Deployment, change DatabaseChange) (*Deployment, error) {
	switch {
	case b.Image != nil || b.Mode != "":
		return nil, invalid("rotate_passwords", "the passwords cannot be changed together with the image or replication").WithHint("make one change at a time")
	case !slices.Equal(sortedKeys(b.Env), sortedKeys(w.Spec.Env)):
		return nil, errs.New(errs.Conflict, "database %s has changed since the request was received", w.Service).WithHint("try again")
	case w.Stopped:
		return nil, stoppedError(w.DisplayName(), w.Project+" "+w.Service)
	}
	if g := s.GroupOf(w); g != nil && (s.lost(g.PrimaryNode()) || s.Node(g.PrimaryNode()).State.Unreachable()) { // the deployment would skip it
		return nil, errs.New(errs.Conflict, "the primary of database %s is on unreachable node %s, and would keep the old passwords", w.Service, g.PrimaryNode()).
			WithHint("try again when the node is back or a standby has taken over; see kontiki db members %s %s", w.Project, w.Service)
	}
	d := s.databaseOperation(live, b.ID, OperationRotatePasswords, w.Service)
	change.Engine, change.Variable, change.Spec.Env = w.Attached, w.Variable(), b.Env
	d.Database, d.ClusterWide = &change, b.ClusterWide
	return d, nil
}

// Derive returns the deployment, not numbered yet, that the command would queue.
func (b DatabaseRemove) Derive(s *State) (*Deployment, error) {
	w, err := s.attachedDatabase(b.Project, b.Service)
	if err != nil {
		return nil, err
	}
	p := s.Project(b.Project)
	switch g := s.GroupOf(w); {
	case p.Failover.Active():
		return nil, errs.New(errs.Conflict, "a failover of project %q is in progress", p.Name).WithHint("try again when it has finished")
	case slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return w.mounts(r.Name) && p.Restoring(r) && r.RestoreError == "" }):
		return nil, errs.New(errs.Conflict, "database %s is being restored from a backup", w.Service).WithHint("follow the progress with: kontiki volume list %s", p.Name)
	case s.checkRemovable(g) != nil:
		return nil, s.checkRemovable(g)
	case s.hasOneService(p.Name) && s.restoredAddCommand(p) != "":
		return nil, errs.New(errs.Conflict, "database %s is the only service of project %q", w.Service, p.Name).WithHint("start the restored database first: %s", s.restoredAddCommand(p))
	case s.hasOneService(p.Name):
		return nil, errs.New(errs.Conflict, "database %s is the only service of project %q", w.Service, p.Name).
			WithHint("to keep its snapshots and WAL, first add a database with another --name and --variable. "+
				"Otherwise delete the project, which moves the data and its last snapshot to the trash and permanently deletes the other snapshots: kontiki projects delete %s", p.Name)
	default:
		return s.databaseOperation(s.ActiveOf(p), b.ID, OperationRemoveDatabase, w.Service), nil
	}
}

// hasOneService reports whether a project that has an attached database has no other service. That database cannot be removed.
func (s *State) hasOneService(project string) bool {
	p := s.Project(project)
	return p != nil && s.ActiveOf(p) != nil && len(s.ActiveOf(p).Members) == 1
}

// addCommand returns the command line that adds a database with the name, variable and replication of the attached one that d runs.
func (d *Deployment) addCommand(project string, engine DatabaseEngine) string {
	command := "kontiki db add " + project + " " + string(engine) + " --name " + d.Service + " --variable " + d.Variable()
	if d.Replicated() && engine == EnginePostgres {
		command += " --replicated"
	}
	return command
}
