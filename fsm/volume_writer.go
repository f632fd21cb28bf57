package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// VolumeWriter is the database server that last ran on a volume's data. It stays with the data, because the deployment that ran
// the server may be gone. The zero value means that it is unknown.
type VolumeWriter struct {
	Engine DatabaseEngine `json:"engine"`
	// Image is the reference that the database ran. It includes the digest if the tag can move to an image that must not open the data.
	Image string `json:"image,omitempty"`
	// Declared is set for a database of the project's source, as opposed to one added by kontiki db add.
	Declared bool `json:"declared,omitempty"`
	// Variable and Replicated are the options of a database that was added by kontiki db add.
	Variable   string `json:"variable,omitempty"`
	Replicated bool   `json:"replicated,omitempty"`
	// Major and Distribution describe PostgreSQL's image, as far as they are known; see ImageRef.
	Major        string `json:"major,omitempty"`
	Distribution string `json:"distribution,omitempty"`
	// Restored is set while no database has run on the data since it was restored.
	Restored bool `json:"restored,omitempty"`
}

func (w VolumeWriter) check() error {
	text := w.Image + w.Variable + w.Major + w.Distribution
	if w != (VolumeWriter{}) && (dataDirectories[w.Engine] == "" || len(text) > maxPath || !Printable(text)) {
		return invalid("written_by", "invalid database engine or image").WithHint("use the engine postgres, mariadb or redis, and an image reference")
	}
	return nil
}

func (w VolumeWriter) build() postgresBuild {
	if w.Engine != EnginePostgres {
		return postgresBuild{}
	}
	tag := buildOfTag(w.Image)
	return postgresBuild{cmp.Or(w.Major, tag.major), cmp.Or(w.Distribution, tag.distribution)}
}

// describe names the image, or its properties if the project has built it.
func (w VolumeWriter) describe() string {
	if w.Image != "" {
		return "the image " + w.Image
	}
	return strings.TrimSuffix("an image with PostgreSQL "+w.Major+" on "+w.Distribution, " on ")
}

// setWriter records the database that wrote a volume. It modifies p, but not the map that p shares.
func (p *Project) setWriter(volume string, w VolumeWriter) {
	writers := map[string]VolumeWriter{}
	maps.Copy(writers, p.VolumeWriters)
	if writers[volume] = w; w.Engine == "" {
		delete(writers, volume)
	}
	if p.VolumeWriters = writers; len(writers) == 0 {
		p.VolumeWriters = nil
	}
}

// dropWriters forgets the writers of the volumes that no node has.
func (p *Project) dropWriters() {
	for name := range p.VolumeWriters {
		if len(nodesOf(p.Volumes, name)) == 0 {
			p.setWriter(name, VolumeWriter{})
		}
	}
}

// recordMount records in p that d has mounted the volume v on a node.
func (t *tx) recordMount(p *Project, d *Deployment, v Volume, node string) {
	p.record(v.Name, node).Path = v.Path
	t.recordWriter(p, d, v)
}

// recordWriter records d in p as the writer of the volume v, if d is a database.
func (t *tx) recordWriter(p *Project, d *Deployment, v Volume) {
	if !t.has(feature.Databases) || v.ReadOnly {
		return
	}
	engine := cmp.Or(d.DatabaseEngine(), t.state().derivedEngine(d, v.Name))
	if engine == "" {
		return
	}
	w := VolumeWriter{Engine: engine, Declared: d.Attached == "", Variable: d.Variable(), Replicated: d.Attached != "" && d.Replicated()}
	if image := d.Source.Image; image != nil && d.DatabaseEngine() != "" { // the tag of a derived image says nothing about the server
		w.Image = image.Reference
	}
	if b := d.postgresBuild(); w.Engine == EnginePostgres {
		w.Major, w.Distribution = b.major, b.distribution
	}
	if a := d.Artifact; w.Image != "" && w.floats() && !strings.Contains(w.Image, "sha256:") && a != nil && a.Image != nil {
		if _, digest, found := strings.Cut(a.Image.Reference, "@"); found {
			w.Image += "@" + digest
		}
	}
	p.setWriter(v.Name, w)
}

// derivedEngine returns EnginePostgres if d's image is derived from PostgreSQL's, and d is the only server that can open the volume.
func (s *State) derivedEngine(d *Deployment, volume string) DatabaseEngine {
	server := func(w *Deployment) bool { return w.DatabaseEngine() != "" && w.mounts(volume) }
	if d.OneShot || d.postgresMajor() == "" || !d.mountsDataDirectory(volume, EnginePostgres) || slices.ContainsFunc(s.Workloads(s.Owner(d)), server) {
		return ""
	}
	return EnginePostgres
}

// floats reports whether the tag leaves open PostgreSQL's C library or MariaDB's release series.
func (w VolumeWriter) floats() bool {
	_, tag := splitImage(w.Image)
	return w.Engine == EnginePostgres && distributionOfTag(w.Image) == "" || w.Engine == EngineMariaDB && floatingSeries.MatchString(tag)
}

// WritersImage returns the digest reference of the image that wrote the data that d opens, if d names the same tag and no live service
// has that data, as after a restore from the trash. Otherwise it returns "".
func (s *State) WritersImage(d *Deployment) string {
	p := s.Project(d.Project)
	if d.Source.Image == nil || d.DatabaseEngine() == "" || d.Preview {
		return ""
	}
	// The image's own volumes are added after the pull, unless a declared volume has the data.
	inImageVolume := d.Service == "" && !slices.ContainsFunc(d.Spec.Container.NamedVolumes(), func(v Volume) bool {
		return strings.HasPrefix(v.Path+"/", dataDirectories[d.DatabaseEngine()]+"/")
	})
	for _, name := range sortedKeys(p.VolumeWriters) {
		opens := d.mounts(name) || inImageVolume && Volume{Name: name}.OfImage()
		live := slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool { return w.mounts(name) && w.RunsDatabase() })
		if image := p.VolumeWriters[name].Image; opens && !live && strings.HasPrefix(image, d.Source.Image.Reference+"@") {
			return image
		}
	}
	return ""
}

var distributionInTag = regexp.MustCompile(`alpine|bullseye|bookworm|trixie|forky`)

// distributionOfTag returns the distribution that the tag of an image names, or "". Alpine's C library has no collations, so
// its version does not count.
func distributionOfTag(reference string) string {
	_, tag := splitImage(reference)
	return distributionInTag.FindString(tag)
}

// conflict describes why a database with the engine and image cannot open the data, or returns "". It judges by the tags.
func (w VolumeWriter) conflict(engine DatabaseEngine, image *Image) string {
	switch {
	case w.Engine == "":
		return ""
	case w.Engine != engine:
		return fmt.Sprintf("the data was written by %s, and the database runs %s", w.Engine, engine)
	}
	if conflict := imageConflict(engine, &Image{Reference: w.Image}, image); conflict != "" || engine != EnginePostgres || w.Image == "" {
		return conflict
	}
	was, now := buildOfTag(w.Image), buildOfTag(image.Reference)
	if !upgradesData(image) { // a tag such as latest names no version
		now.major = was.major
	}
	if was.sortsDifferently(now) {
		return w.libraryConflict(image)
	}
	return ""
}

// reuseConflict is like conflict for a new database. No node compares its image with the previous one, so the tags must also show
// that PostgreSQL keeps its C library.
func (w VolumeWriter) reuseConflict(db DatabaseChange) string {
	if w.Declared {
		return "it holds the data of a service that was not added with kontiki db add"
	}
	tagged, _, _ := strings.Cut(w.Image, "@")
	if conflict := w.conflict(db.Engine, db.Image); conflict != "" || w.Engine != EnginePostgres || db.Image.Reference == w.Image || db.Image.Reference == tagged {
		return conflict
	}
	// A tag that names the recorded version and distribution also does, if the registry no longer has the recorded digest.
	if distributionOfTag(db.Image.Reference) == "" || distributionOfTag(w.Image) == "" && buildOfTag(db.Image.Reference) != w.build() {
		return w.libraryConflict(db.Image)
	}
	return ""
}

func (w VolumeWriter) libraryConflict(image *Image) string {
	oldName, oldTag := splitImage(w.Image)
	name, tag := splitImage(image.Reference)
	return fmt.Sprintf("the data was written by %s:%s, and %s:%s may have another C library, which would corrupt indexes", oldName, oldTag, name, tag)
}

// buildConflict is like conflict, but also notices that a tag has moved. now describes the image.
func (w VolumeWriter) buildConflict(engine DatabaseEngine, image *Image, now postgresBuild) string {
	conflict, was := w.conflict(engine, image), w.build()
	if was.sortsDifferently(now) || was.major != "" && now.major != "" && was.major != now.major && !upgradesData(image) {
		conflict = cmp.Or(conflict, fmt.Sprintf("the data was written by PostgreSQL %s on %s, and the database runs %s on %s", was.major, was.distribution, now.major, now.distribution))
	}
	return conflict
}

// ConflictWith describes why the database that ran later cannot safely open w's data. It returns "" if it can, or if that is unknown.
func (w VolumeWriter) ConflictWith(later VolumeWriter) string {
	if later.Image == "" && later.Major == "" {
		return ""
	}
	return w.buildConflict(later.Engine, &Image{Reference: later.Image}, later.build())
}

// needsItsService reports whether a database from kontiki db add would create an empty database beside those in w's data.
func (w VolumeWriter) needsItsService() bool { return w.Declared && w.Engine != EngineRedis }

// checkWriter returns the database that would open a restored volume, and an error, if it could not open data that w has written.
func (s *State) checkWriter(project, volume string, w VolumeWriter) (*Deployment, *errs.Error) {
	databases := s.Databases(s.Project(project))
	for _, d := range s.ActiveWorkloads(s.Project(project)) {
		if engine := s.derivedEngine(d, volume); engine != "" {
			databases = append(databases, Database{Service: d.Service, Engine: engine, Workload: d})
		}
	}
	for _, db := range databases {
		if !db.opens(volume) {
			continue
		}
		image := db.Workload.Source.Image
		if image == nil || db.Workload.DatabaseEngine() == "" {
			image = &Image{}
		}
		conflict := w.buildConflict(db.Engine, image, db.Workload.postgresBuild())
		if db.Attached && w.needsItsService() {
			conflict = "the data is from a service that was not added with kontiki db add, and has other users and databases"
		}
		if conflict != "" {
			return db.Workload, errs.New(errs.Conflict, "cannot restore volume %s of the database %s: %s", volume, cmp.Or(db.Service, project), conflict)
		}
	}
	return nil, nil
}

// resorts returns the running PostgreSQL service that would open w's data with another C library, or nil. Unlike another major version,
// it would start, and then return wrong rows.
func (s *State) resorts(project, volume string, w VolumeWriter) *Deployment {
	if db, _ := s.checkWriter(project, volume, w); db != nil && db.Attached == "" && w.build().sortsDifferently(db.postgresBuild()) {
		return db
	}
	return nil
}

// stopResorting stops the databases that must not open the data of a complete failover; see resorts. checkPostgresData guards their
// next start. After a replay, the data is no longer that of the snapshot's image.
func (t *tx) stopResorting(project string, f Failover) {
	v := t.state().VolumeSnapshot(project, f.Snapshot)
	if v == nil {
		return
	}
	for _, name := range f.Volumes {
		w := v.WrittenBy[name]
		db := t.state().resorts(project, name, w)
		if db == nil || slices.ContainsFunc(f.Replays, func(r Replay) bool { return r.Volume == name && r.Until != 0 }) {
			continue
		}
		t.stop(db, fmt.Sprintf("snapshot %d was written by %s", v.Number, w.describe()))
		p := t.afterStop(t.state().Project(project))
		w.Restored = true
		p.setWriter(name, w)
		put(t, tableProjects, &p, &p.Indexes)
	}
}

// stopClients is the step that keeps an application from using an empty database. Stopping the project would not: its jobs resume
// when the new database starts.
const stopClients = "stop the other services and every job by name with `kontiki stop`"

// checkRestorable is checkWriter with the steps that avoid the conflict. elsewhere says how to restore the data into another project.
func (s *State) checkRestorable(project, volume string, w VolumeWriter, elsewhere string) error {
	const hint = "restore it into a database that runs the earlier image: "
	switch db, err := s.checkWriter(project, volume, w); {
	case err == nil:
		return nil
	case db.Attached == "":
		return err.WithHint("run `kontiki stop %[1]s`, restore the data, and deploy the database with %[2]s. "+
			"If that deployment is refused, run `kontiki volume accept-change %[1]s` and deploy again", project, w.describe())
	case w.needsItsService():
		return err.WithHint("%s, deploy that service there, and copy the data with kontiki db dump and kontiki db import", elsewhere)
	case s.hasOneService(project):
		return err.WithHint(hint+"run `%s --image %s`, and %s", db.addCommand("<other-project>", w.Engine), w.Image, elsewhere)
	default:
		return err.WithHint(hint+stopClients+", and run `kontiki db remove %s %s` and `%s --image %s` first. Or add that database to another project, and %s",
			project, db.Service, db.addCommand(project, w.Engine), w.Image, elsewhere)
	}
}

// checkRecoverable returns an error if a database would start on the snapshot's data, and cannot safely open it. A restored deployment
// can be older than its data. An attached Redis is exempt if kontiki db update can correct its image, because it rejects such data.
func (s *State) checkRecoverable(v *VolumeSnapshot, volumes []string) error {
	for _, name := range volumes {
		w := v.WrittenBy[name]
		switch db, err := s.checkWriter(v.Project, name, w); {
		case err == nil:
		case db.Attached == "":
			return err.WithField("image").WithHint("run `kontiki stop %s`, wait until `kontiki volume list %[1]s` shows that the restore has finished, "+
				"and deploy the database with %s", v.Project, w.describe())
		case db.Attached != EngineRedis, db.Source.Image != nil && imageConflict(EngineRedis, db.Source.Image, &Image{Reference: w.Image}) != "":
			return err.WithField("image").WithHint("%s", s.manualRecovery(v, name, db))
		}
	}
	return nil
}

// manualRecovery returns the steps that restore a snapshot's volume which the attached database db cannot open.
func (s *State) manualRecovery(v *VolumeSnapshot, volume string, db *Deployment) string {
	w, restore := v.WrittenBy[volume], fmt.Sprintf("kontiki volume restore %s --snapshot %d --volume %s", v.Project, v.Number, volume)
	steps := fmt.Sprintf(stopClients+", and run `kontiki db remove %s %s`, `%s --image %s` and `%s`", v.Project, db.Service, db.addCommand(v.Project, w.Engine), w.Image, restore)
	last := ". Finally, run `kontiki start " + v.Project + "`"
	if w.needsItsService() || s.hasOneService(v.Project) {
		steps, last = errs.From(s.checkRestorable(v.Project, volume, w, "run `"+restore+" --into <other-project>`")).Hint, ""
	}
	if v.HasBase(volume) {
		steps += fmt.Sprintf(". That omits the commits that were archived after the snapshot. Before the application starts, "+
			"find their end with `kontiki db status %s %s`, and recover them with `kontiki db restore`", v.Project, db.Service)
	}
	return steps + last
}

// checkUnusedData returns an error if w would open PostgreSQL's data with another C library, and no live service has that data, as
// after a restore from the trash. checkPostgresData covers the data of live services.
func (s *State) checkUnusedData(w *Deployment) *errs.Error {
	p, next := s.Project(w.Project), w.postgresBuild()
	if w.Attached != "" || w.OneShot || w.Preview || next.major == "" {
		return nil
	}
	for _, r := range p.Volumes {
		writer := s.restoredWriter(p, r)
		if writer.Engine == "" && !s.onlyFailedOn(p, r.Name) { // the image may be corrected after a first deployment has failed
			writer = p.VolumeWriters[r.Name]
		}
		live := slices.ContainsFunc(s.ActiveWorkloads(p), func(live *Deployment) bool { return live.mounts(r.Name) })
		if was := writer.build(); !live && was.sortsDifferently(next) && w.mountsDataDirectory(r.Name, EnginePostgres) {
			return errs.New(errs.Conflict, "volume %q holds the indexes of PostgreSQL on %s, and PostgreSQL on %s may sort text differently", r.Name, was.distribution, next.distribution).
				WithField("image").WithHint("deploy the database with %s first, and change its image in a second deployment. If you do not need the data, run: kontiki volume delete %s %s",
				writer.describe(), p.Name, r.Name)
		}
	}
	return nil
}

// onlyFailedOn reports whether a failed deployment has mounted the volume, and none that went live.
func (s *State) onlyFailedOn(p *Project, volume string) (failed bool) {
	for w := range s.WorkloadsOf(p.Name) {
		if w.Status == StatusSuperseded && w.mounts(volume) {
			return false
		}
		failed = failed || w.Status.InVain() && w.mounts(volume) && slices.ContainsFunc(w.Steps, func(x Step) bool { return x.Phase == PhaseCopyingFiles })
	}
	return failed
}

// mountsDataDirectory reports whether d mounts the volume for writing, at or below the engine's data directory.
func (d *Deployment) mountsDataDirectory(volume string, engine DatabaseEngine) bool {
	return slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool {
		return v.Name == volume && !v.ReadOnly && strings.HasPrefix(v.Path+"/", dataDirectories[engine]+"/")
	})
}

// opens reports whether the database's current image would open a volume after a restore. A database of the project's source may
// have other volumes, such as one for dumps. If it is stopped, it can get the earlier image before it starts.
func (db Database) opens(volume string) bool {
	w := db.Workload
	if db.Attached {
		return w.mounts(volume)
	}
	return !w.Stopped && w.mountsDataDirectory(volume, db.Engine)
}

// OpenedBy returns the writer of a volume whose data a live database would open after a restore, or the zero value.
func (s *State) OpenedBy(p *Project, volume string) VolumeWriter {
	if !slices.ContainsFunc(s.Databases(p), func(db Database) bool { return db.opens(volume) }) {
		return VolumeWriter{}
	}
	return p.VolumeWriters[volume]
}

// restoreWriters records which databases wrote the data of a completed restore.
func (t *tx) restoreWriters(project string, r Restore) {
	if r.Preview != 0 {
		return
	}
	v := t.state().VolumeSnapshot(cmp.Or(r.Source, project), r.Snapshot)
	t.editVolumes(project, func(p *Project) {
		for _, name := range r.Volumes {
			w := r.WrittenBy
			if v != nil {
				w = v.WrittenBy[name]
			}
			if w.Engine != "" || !r.Recovery { // a recovery from a backup restores the volume's own data
				w.Restored = true
				p.setWriter(name, w)
			}
		}
	})
}
