package deploy

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// DatabaseChanges lists what a deployment that adds, updates or removes an attached database does. A deleted project's trash
// entries are listed only if clusterWide is set.
func DatabaseChanges(s *fsm.State, d *fsm.Deployment, clusterWide bool) []api.PlanChange {
	var l changeList
	live, service := s.ActiveOf(s.Project(d.Project)), d.Updates[0].Name
	switch w := s.Workload(live, service); d.Operation {
	case fsm.OperationAddDatabase:
		l.addDatabase(s, live, d.Database)
		for _, name := range s.ReplacedServices(d) { // a service without the URL may be restarted with its dependency
			if other := s.Workload(live, name); other != nil && !other.Stopped && !other.Receives(d.Database.Variable) {
				l.replace(other, withHandover(s, other.Keeping().Spec, s.ReplicasOf(live, name)))
			}
		}
		l.warnOfAdd(s, d.Project, live, d.Database, clusterWide)
	case fsm.OperationUpdateDatabase:
		l.updateDatabase(w, d.Database)
		if d.Database.Spec.Container.Postgres != fsm.PostgresReplicated {
			l.releaseStandbys(s, w)
		}
	case fsm.OperationRotatePasswords:
		l.rotatePasswords(s, live, d)
	case fsm.OperationRemoveDatabase:
		l.add(api.PlanRemove, true, service, "the database %s will stop, and its volume %s will be moved to the trash", service, w.Spec.Container.NamedVolumes()[0].Name)
		l.releaseStandbys(s, w)
		l.add(api.PlanRemove, false, service, "remove %s from the application at its next deployment or restart", w.Variable())
	}
	return l
}

// releaseStandbys lists what happens to the standbys' data when the replication of a database ends.
func (l *changeList) releaseStandbys(s *fsm.State, w *fsm.Deployment) {
	volume := w.Spec.Container.NamedVolumes()[0].Name
	if nodes := s.StandbyVolumes(w.Project, volume); len(nodes) > 0 {
		l.add(api.PlanUpdate, false, w.Service, "keep the standbys' copies of volume %s on %s as stale volumes, until you run kontiki volume delete-stale", volume, strings.Join(nodes, ", "))
	}
}

func (l *changeList) addDatabase(s *fsm.State, live *fsm.Deployment, db *fsm.DatabaseChange) {
	l.add(api.PlanAdd, false, db.Service, "add the database %s from %s, with volume %s", db.Service, shortImage(db.Image), db.Spec.Container.Volumes[0].Name)
	if live == nil || live.OnlyDatabases() {
		l.add(api.PlanAdd, false, db.Service, "set %s when the application is deployed", db.Variable)
		return
	}
	for _, m := range live.AllServices() {
		switch w := s.Workload(live, m.Name); {
		case w == nil || m.Attached || m.Name != "" && w.DatabaseEngine() != "":
		case !w.Receives(db.Variable) && !w.Spec.Network.Private:
			l.add(api.PlanUpdate, true, m.Name, "%s is on the host network, and cannot reach the database", w.DisplayName())
		case !w.Receives(db.Variable):
			l.add(api.PlanUpdate, true, m.Name, "%s sets its own %s, and keeps it; to use the database, remove it from the compose file or set it to ${%[2]s}, and deploy", w.DisplayName(), db.Variable)
		case w.Stopped || w.OneShot:
			l.add(api.PlanUpdate, false, m.Name, "set %s in %s the next time it runs", db.Variable, w.DisplayName())
		case withHandover(s, w.Keeping().Spec, s.ReplicasOf(live, m.Name)).Exclusive():
			l.add(api.PlanUpdate, true, m.Name, "%s will be stopped and started with %s; this causes downtime, because two containers cannot use its volumes at once", w.DisplayName(), db.Variable)
		default:
			l.add(api.PlanUpdate, false, m.Name, "restart %s with %s, without downtime", w.DisplayName(), db.Variable)
		}
	}
	migrates := func(w *fsm.Deployment) bool {
		return w.Receives(db.Variable) && (len(w.Spec.Container.Release) > 0 || w.OneShot && !w.IsJob())
	}
	if db.Engine != fsm.EngineRedis && slices.ContainsFunc(s.Workloads(live), migrates) {
		l.add(api.PlanUpdate, true, "", "the application's migrations do not run now; if the database is empty, deploy the application again, or load a dump with kontiki db import")
	}
	if live.OnSharedBridge() {
		l.add(api.PlanUpdate, true, "", "the project will move from the shared bridge to its own network; other containers can then reach it only through links")
	}
}

// releaseInTag matches an image reference that fixes the C library.
var releaseInTag = regexp.MustCompile(`:[^/]*(bullseye|bookworm|trixie|forky|alpine)[^/]*$|@sha256:`)

// warnOfAdd lists what the user must still do after adding a database. The project need not exist, and live may be nil.
func (l *changeList) warnOfAdd(s *fsm.State, project string, live *fsm.Deployment, db *fsm.DatabaseChange, clusterWide bool) {
	if db.Engine == fsm.EnginePostgres && !releaseInTag.MatchString(db.Image.Reference) {
		l.add(api.PlanAdd, true, db.Service, "the tag of %s names no Debian release, so updates are refused once it moves to another; prefer a tag such as 17-bookworm", shortImage(db.Image))
	}
	if last, _ := s.DeletedData(project, db.Spec.Container.Volumes[0].Name, clusterWide); last != nil {
		text, restore := s.DescribeDeletedData(project, fsm.Service{Spec: db.Spec}.VolumeUses(), clusterWide)
		l.add(api.PlanAdd, true, db.Service, "%s; to use it, first run %s, and add the database with --reuse-volume", text, restore)
	}
	p := s.Project(project)
	if p == nil {
		return
	}
	switch {
	case live != nil && live.Spec.Snapshots.Off:
		l.add(api.PlanAdd, true, db.Service, "the project has no scheduled snapshots, so the database gets none; set snapshots in the project file, and deploy")
	case !p.DefaultSnapshots && !s.SnapshotPolicy(p).Enabled():
		l.add(api.PlanAdd, len(p.Volumes) > 0, db.Service, "all of the project's volumes will be snapshotted every hour and before migrations, which briefly pauses the containers "+
			"that use them; to prevent that, set snapshots to off in the project file")
	}
	if p.Stopped() {
		l.add(api.PlanAdd, true, db.Service, "only the database %s will start; the other services stay stopped, also after a deployment, until you run kontiki start %s. "+
			"The project's webhook resumes, and so do its jobs unless they are stopped by name", db.Service, p.Name)
	}
	for _, w := range s.ActiveWorkloads(p) {
		if fromComposeFile(w) && w.Connections[db.Variable] != "" {
			l.add(api.PlanUpdate, true, "", derivedURLs, db.Variable, p.Name)
			return
		}
	}
}

// derivedURLs is the warning for services that were built with the URL of a database that has since been removed, or has new passwords.
const derivedURLs = "other variables in the compose file that refer to ${%s} keep an earlier password until you deploy %s again"

func fromComposeFile(w *fsm.Deployment) bool {
	return w.Service != "" && w.Attached == "" && !w.Spec.Build.Auto
}

// staleURLs warns if a rollback returns to services that were built with the URL of another database.
func staleURLs(s *fsm.State, next *fsm.Deployment) (l changeList) {
	for _, db := range s.AttachedDatabases(next.Project) {
		for _, w := range s.Workloads(s.Deployment(next.RollbackOf)) {
			if was := w.Connections[db.Variable()]; fromComposeFile(w) && was != "" && was != db.Connections[db.Variable()] {
				l.add(api.PlanUpdate, true, "", derivedURLs+", so services with such values cannot connect; --keep-variables avoids that", db.Variable(), next.Project)
				break
			}
		}
	}
	return l
}

func (l *changeList) rotatePasswords(s *fsm.State, live, d *fsm.Deployment) {
	db := d.Database
	l.add(api.PlanUpdate, true, db.Service, "the database %s will restart with new passwords; the application cannot connect to it until it has restarted too", db.Service)
	for _, name := range s.ReplacedServices(d) {
		if w := s.Workload(live, name); w != nil && w.Attached == "" && !w.Stopped {
			l.add(api.PlanUpdate, false, name, "restart %s with the new %s", w.DisplayName(), db.Variable)
		}
	}
}

func (l *changeList) updateDatabase(w *fsm.Deployment, change *fsm.DatabaseChange) {
	switch mode := change.Spec.Container.Postgres; {
	case mode == w.Spec.Container.Postgres:
	case mode == fsm.PostgresReplicated:
		l.add(api.PlanUpdate, true, w.Service, "the database %s will restart, and be replicated to three nodes", w.Service)
	default:
		l.add(api.PlanUpdate, true, w.Service, "the database %s will restart as a single server, which does not survive the loss of its node", w.Service)
	}
	if w.Stopped {
		l.add(api.PlanUpdate, true, w.Service, "the stopped database %s will start; that resumes a stopped project's webhook, and its jobs unless they are stopped by name", w.Service)
	}
	effect := "restart"
	if w.Spec.Container.Postgres == fsm.PostgresReplicated && change.Spec.Container.Postgres == fsm.PostgresReplicated {
		effect = "switch over"
	}
	switch {
	case change.Image == nil:
	case change.Image.Reference == w.Source.Image.Reference:
		l.add(api.PlanUpdate, true, w.Service, "%s will be pulled again, and the database %s will %s if the image has changed", shortImage(change.Image), w.Service, effect)
	default:
		l.add(api.PlanUpdate, true, w.Service, "the database %s will %s with %s, which closes its connections", w.Service, effect, shortImage(change.Image))
	}
}

func shortImage(image *fsm.Image) string {
	return strings.TrimPrefix(image.Reference, "docker.io/library/")
}

// previewDatabases lists the databases that a preview gets.
func previewDatabases(s *fsm.State, next *fsm.Deployment) (l changeList) {
	for _, w := range s.PreviewDatabases(next) {
		l.add(api.PlanAdd, false, w.Service, "start an empty database %s for the preview, with its own %s", w.Service, w.Variable())
	}
	return l
}
