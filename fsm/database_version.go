package fsm

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

// majorInTag matches the PostgreSQL version in tags such as 17.2-bookworm, 17-3.5 (PostGIS), pg17 and 2.17.2-pg17.
var majorInTag = regexp.MustCompile(`(?:^|-)pg(\d\d)(?:$|[.-])|^(\d\d)(?:$|[.-]|beta|rc)`)

// postgresMajor returns the major version of PostgreSQL in the workload's image, or "" if it has none or it is unknown.
func (d *Deployment) postgresMajor() string {
	if d.Artifact != nil && d.Artifact.Image != nil && d.Artifact.Image.PostgresMajor != "" {
		return d.Artifact.Image.PostgresMajor
	}
	if d.DatabaseEngine() != EnginePostgres || d.Source.Image == nil {
		return ""
	}
	return PostgresMajorOfTag(d.Source.Image.Reference)
}

// PostgresMajorOfTag returns the two-digit major version that the tag of a PostgreSQL image names, or "".
func PostgresMajorOfTag(reference string) string {
	_, tag := splitImage(reference)
	if m := majorInTag.FindStringSubmatch(tag); m != nil {
		return m[1] + m[2]
	}
	return ""
}

// postgresBuild has the properties of a PostgreSQL image that its data depends on. Unknown ones are "".
type postgresBuild struct{ major, distribution string }

// someDebian is the distribution of an image whose Debian release is unknown.
const someDebian = "Debian"

func buildOfTag(reference string) postgresBuild {
	b := postgresBuild{PostgresMajorOfTag(reference), distributionOfTag(reference)}
	if name, tag := splitImage(reference); b.distribution == "" && tag != "" && slices.Contains([]string{"postgres", "postgis", "pgvector"}, name) {
		b.distribution = someDebian
	}
	return b
}

// sortsDifferently reports whether the data of b may be sorted differently by next, which has the same major version.
func (b postgresBuild) sortsDifferently(next postgresBuild) bool {
	was, now := b.distribution, next.distribution
	return b.major == next.major && was != now && was != "" && now != "" && (was != someDebian && now != someDebian || was == "alpine" || now == "alpine")
}

func (d *Deployment) postgresBuild() postgresBuild {
	b := postgresBuild{major: d.postgresMajor()}
	if d.Source.Image != nil {
		b.distribution = buildOfTag(d.Source.Image.Reference).distribution
	}
	if d.Artifact != nil && d.Artifact.Image != nil {
		b.distribution = cmp.Or(d.Artifact.Image.PostgresDistribution, b.distribution)
	}
	return b
}

// upgradesData reports whether an image converts the data of an earlier major version of PostgreSQL, and rebuilds its indexes.
func upgradesData(image *Image) bool {
	return image != nil && strings.Contains(image.Reference, "pgautoupgrade")
}

// postgresData is a volume with the data of a live PostgreSQL service.
type postgresData struct {
	postgresBuild
	volume   string
	live     *Deployment
	restored bool // whether another image than that of live may have written it
}

// atRest reports whether the data has no running server and no standbys. Its next start may be that of a later deployment.
func (d postgresData) atRest() bool { return d.restored || d.live.Stopped && !d.live.Replicated() }

// postgresDataOf returns the live services' PostgreSQL data that the server w would open.
func (s *State) postgresDataOf(w *Deployment) (out []postgresData) {
	if w.OneShot {
		return nil
	}
	p := s.Project(w.Project)
	for _, live := range s.ActiveWorkloads(p) {
		isData := func(path string) bool { return strings.HasPrefix(path+"/", dataDirectories[EnginePostgres]+"/") }
		for _, v := range live.Spec.Container.Volumes {
			exists := slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == v.Name })
			if !exists || !w.mounts(v.Name) || !isData(v.Path) {
				continue
			}
			data := postgresData{postgresBuild: live.postgresBuild(), volume: v.Name, live: live}
			// The data of another image can be restored while the database is stopped.
			if writer := p.VolumeWriters[v.Name]; writer.Restored && live.Stopped && writer.build().major != "" {
				data.postgresBuild, data.restored = writer.build(), true
			}
			out = append(out, data)
		}
		for _, m := range live.Spec.Container.Options().Mounts {
			same := func(o Mount) bool { return o.holdsData() && o.Type == m.Type && o.Source == m.Source }
			if m.holdsData() && isData(m.Target) && live.HasUnmanagedData() && slices.ContainsFunc(w.Spec.Container.Options().Mounts, same) {
				out = append(out, postgresData{postgresBuild: live.postgresBuild(), volume: m.Source, live: live})
			}
		}
	}
	return out
}

// MajorVersionChange describes how w would open the data of a live PostgreSQL service with another major version, or returns "".
// An image that upgrades the data by itself, and a one-shot service that may do so, are exempt. A supervisor skips the entrypoint that would.
func (s *State) MajorVersionChange(w *Deployment) string {
	next := w.postgresMajor()
	for _, data := range s.postgresDataOf(w) {
		if next != "" && data.major != "" && data.major != next && !(upgradesData(w.Source.Image) && !w.Supervised() && data.major < next) {
			return fmt.Sprintf("volume %q holds PostgreSQL %s data, which PostgreSQL %s cannot open", data.volume, data.major, next)
		}
	}
	return ""
}

// DistributionChange is like MajorVersionChange for an image of the same major version with another C library. It omits attached
// databases, and replicated ones whose data is not atRest: the nodes check those, and the change cannot be accepted.
func (s *State) DistributionChange(w *Deployment) string {
	data, found := s.resortedData(w)
	if !found {
		return ""
	}
	return fmt.Sprintf("volume %q holds the indexes of PostgreSQL on %s, and PostgreSQL on %s may sort text differently", data.volume, data.distribution, w.postgresBuild().distribution)
}

func (s *State) resortedData(w *Deployment) (_ postgresData, found bool) {
	for _, data := range s.postgresDataOf(w) {
		unchanged := !data.restored && w.SameImage(data.live) // less may be known about the live deployment's image
		byNode := w.Attached != "" || w.Replicated() && !data.atRest()
		if next := w.postgresBuild(); !byNode && !unchanged && next.major != "" && data.sortsDifferently(next) {
			return data, true
		}
	}
	return postgresData{}, false
}

// PostgresPredecessor returns the workload with whose image a node compares that of the supervised database w, or nil if checkPostgresData
// has compared w with the image that wrote the data. That is not the live one after a restore.
func (s *State) PostgresPredecessor(w *Deployment) *Deployment {
	known := func(b postgresBuild) bool {
		return b.major != "" && b.distribution != "" && b.distribution != someDebian
	}
	compared := func(data postgresData) bool {
		return data.atRest() && known(data.postgresBuild) && known(w.postgresBuild())
	}
	if w.Attached == "" && slices.ContainsFunc(s.postgresDataOf(w), compared) {
		return nil
	}
	return s.Predecessor(w)
}

// checkPostgresData returns an error if w would open existing data with another major version of PostgreSQL or another C library,
// unless an operator has accepted that.
func (s *State) checkPostgresData(w *Deployment) *errs.Error {
	major := s.MajorVersionChange(w)
	change := cmp.Or(major, s.DistributionChange(w))
	if change == "" {
		return s.checkUnusedData(w)
	}
	if w.Attached != "" {
		return s.refuseUpgrade(w, change)
	}
	err := errs.New(errs.Conflict, "%s", change).WithField("image")
	ok := s.acceptedChange(w)
	accepted := ok != nil && ok.postgresBuild() == w.postgresBuild() && s.MajorVersionChange(ok)+s.DistributionChange(ok) != ""
	switch upgrader := s.upgraderBesideServer(w); {
	case major != "" && upgrader != "":
		return err.WithHint("nothing was stopped. The one-shot service %s could change the files while the old server is running. To upgrade with it, "+
			"run `kontiki stop %[2]s` and `kontiki volume accept-change %[2]s`, and deploy again", upgrader, w.Project)
	case accepted:
		return nil
	case major == "":
		data, _ := s.resortedData(w)
		return err.WithHint("nothing was stopped. To keep the distribution, deploy a tag for PostgreSQL %s on %s. To change it, run `kontiki volume accept-change %s`, "+
			"try again, and run REINDEX in every database before the application writes", data.major, data.distribution, w.Project)
	case s.returnsToVolumes(w) || w.Reverts != "":
		return err.WithHint("nothing was stopped. Deploy the image that wrote the data. To return to the data of PostgreSQL %s, run `kontiki stop %s`, "+
			"restore one of its snapshots (see `kontiki volume snapshots %[2]s`), and try again", w.postgresMajor(), w.Project)
	}
	return err.WithHint("nothing was stopped. To upgrade: stop the other services and jobs with `kontiki stop`, save the data with `kontiki db dump %s`, give the service a volume with a new name (from version 18, at /var/lib/postgresql), deploy, "+
		"load the dump with `kontiki db import`, and run `kontiki start`. If you have upgraded the files with pg_upgrade, run `kontiki volume accept-change %s` and try again", strings.TrimSpace(w.Project+" "+w.Service), w.Project)
}

// upgraderBesideServer returns a one-shot service of w's deployment that can write to the data that w would open, if the live server
// is running. That server is stopped only when w starts.
func (s *State) upgraderBesideServer(w *Deployment) string {
	for _, data := range s.postgresDataOf(w) {
		for _, other := range s.Workloads(s.Owner(w)) {
			writes := slices.ContainsFunc(other.Spec.Container.Volumes, func(v Volume) bool { return v.Name == data.volume && !v.ReadOnly })
			if writes && other.OneShot && !other.IsJob() && other.Parent == w.Parent && other.Status == StatusRunning && !data.live.Stopped {
				return other.Service
			}
		}
	}
	return ""
}

// refuseUpgrade returns the error for an attached database whose new image cannot open its data.
func (s *State) refuseUpgrade(w *Deployment, change string) *errs.Error {
	err := errs.New(errs.Conflict, "%s", change).WithField("image")
	if w.Attached == EngineRedis { // its dump is the file that the new image cannot read
		return err.WithHint("nothing was stopped, and a dump would not load either. Add a second database with `kontiki db add %s redis --image %s --name NAME --variable VARIABLE`, "+
			"copy the keys with a client, and remove %s last", w.Project, w.Source.Image.Reference, w.Service)
	}
	options := " --image " + w.Source.Image.Reference
	if s.hasOneService(w.Project) { // it cannot be removed
		return err.WithHint("nothing was stopped. To change the version: add a database to another project with `%s`, stop the clients, save the data with `kontiki db dump %s %s`, "+
			"and load the dump there with `kontiki db import`", w.addCommand("<other-project>", w.Attached)+options, w.Project, w.Service)
	}
	add := w.addCommand(w.Project, w.Attached) + options
	return err.WithHint("nothing was stopped. To change the version: "+stopClients+", save the data with `kontiki db dump %[1]s %[2]s`, "+
		"run `kontiki db remove %[1]s %[2]s`, add it again with `%[3]s`, load the dump with `kontiki db import`, and run `kontiki start`", w.Project, w.Service, add)
}

var seriesInTag = regexp.MustCompile(`^(\d{1,3})(?:\.(\d{1,3}))?(?:$|[.-])`)

// floatingSeries matches the tags of MariaDB that do not stay on one release series.
var floatingSeries = regexp.MustCompile(`^(|latest|noble|jammy|(lts|\d+)(-\w+)?)$`)

// seriesOfTag returns the major and minor version, as far as the tag names them.
func seriesOfTag(tag string) (series []int) {
	for i, part := range seriesInTag.FindStringSubmatch(tag) {
		if n, err := strconv.Atoi(part); i > 0 && err == nil {
			series = append(series, n)
		}
	}
	return series
}

// earlierSeries reports whether tag names an earlier release series than other.
func earlierSeries(tag, other string) bool {
	a, b := seriesOfTag(tag), seriesOfTag(other)
	known := min(len(a), len(b))
	return slices.Compare(a[:known], b[:known]) < 0
}

// imageConflict describes why the image next cannot open the files that the image current has written, or returns "". It judges by
// the tags. MariaDB must keep its release series, and Redis reads the files of earlier versions.
func imageConflict(engine DatabaseEngine, current, next *Image) string {
	oldName, oldTag := splitImage(current.Reference)
	name, tag := splitImage(next.Reference)
	was, now := seriesOfTag(oldTag), seriesOfTag(tag)
	known, conflict := min(len(was), len(now)), false
	switch engine {
	case EnginePostgres:
		a, b := PostgresMajorOfTag(current.Reference), PostgresMajorOfTag(next.Reference)
		conflict = a != "" && b != "" && a != b && !(upgradesData(next) && a < b)
	case EngineMariaDB:
		conflict = len(now) < len(was) || !slices.Equal(now[:known], was[:known])
	case EngineRedis: // the formats of Redis and Valkey have diverged
		conflict = slices.Compare(now[:known], was[:known]) < 0 || name != oldName && engineOfImage[name] == engineOfImage[oldName] && engineOfImage[name] != ""
	}
	if !conflict {
		return ""
	}
	return fmt.Sprintf("the data was written by %s:%s, and %s:%s cannot safely open it", oldName, oldTag, name, tag)
}

// mayConvertFiles reports whether the live database may have converted its files to a format that the image of earlier cannot read.
// Only a change within a release series is safe. PostgreSQL has checks of its own.
func mayConvertFiles(live, earlier *Deployment) bool {
	return live.RunsDatabase() && live.DatabaseEngine() != EnginePostgres && earlier.Source.Image != nil && changesFormat(live, earlier)
}

// changesFormat is like mayConvertFiles for any server. Both workloads must have an image as their source.
func changesFormat(live, earlier *Deployment) bool {
	_, tag := splitImage(live.Source.Image.Reference)
	earlierName, earlierTag := splitImage(earlier.Source.Image.Reference)
	return len(seriesOfTag(tag)) < 2 || !slices.Equal(seriesOfTag(tag), seriesOfTag(earlierTag)) || noDowngrade.MatchString(earlierName+":"+earlierTag)
}

// noDowngrade matches MySQL 8.0.0 to 8.0.34, which cannot open the files of a later patch release.
var noDowngrade = regexp.MustCompile(`^(mysql|percona)[^:]*:(ps-)?8\.0\.([12]?\d|3[0-4])\b`)

// ConversionWarning returns the MetadataConversion of a workload, or "" if the live database's image can still read whatever it writes.
// Apply must not call it; see dataStoreImage.
func (s *State) ConversionWarning(w *Deployment) string {
	live := s.Predecessor(w)
	if live == nil || w.Preview || w.OneShot || w.Source.Image == nil {
		return ""
	}
	live = s.LastStarted(live)
	if data, found := s.resortedData(w); found && !data.restored {
		return fmt.Sprintf("PostgreSQL on %s may have written index entries that the image of deployment #%d, on %s, sorts differently. "+
			"Run REINDEX in every database, whichever image you keep", w.postgresBuild().distribution, live.Number, data.distribution)
	}
	upgrades := upgradesData(w.Source.Image) && live.postgresMajor() != "" && (w.postgresMajor() == "" || live.postgresMajor() < w.postgresMajor())
	i := slices.IndexFunc(w.Spec.Container.Volumes, func(v Volume) bool { return !v.ReadOnly && live.mounts(v.Name) })
	if i < 0 || live.Source.Image == nil || w.SameImage(live) || !upgrades && !mayConvertFiles(w, live) && !(w.RunsDataStore() && changesFormat(w, live)) {
		return ""
	}
	name, tag := splitImage(w.Source.Image.Reference)
	liveName, liveTag := splitImage(live.Source.Image.Reference)
	if name == liveName && earlierSeries(tag, liveTag) {
		return ""
	}
	short := func(d *Deployment) string {
		name, tag := splitImage(d.Source.Image.Reference)
		return name + ":" + cmp.Or(tag, "latest")
	}
	text := fmt.Sprintf("%s may have converted the database's files, which the image of deployment #%d (%s) then cannot safely open. Deploy the new image again", short(w), live.Number, short(live))
	first := s.firstConversion(w)
	recent := w.CreatedAt <= first.CreatedAt+ConversionWindow // otherwise the old image may have worked well since
	for _, v := range s.VolumeSnapshots(w.Project) {
		var restores []string
		for _, m := range w.Spec.Container.Volumes {
			if recent && v.Deployment == cmp.Or(first.Parent, first.ID) && v.Status == SnapshotComplete && !m.ReadOnly && slices.Contains(v.Volumes, m.Name) {
				restores = append(restores, fmt.Sprintf("kontiki volume restore %s --snapshot %d --volume %s", w.Project, v.Number, m.Name))
			}
		}
		if restores != nil {
			return text + ", or restore the unconverted data, which discards later writes: " + strings.Join(restores, " && ")
		}
	}
	return fmt.Sprintf("%s, or restore a snapshot or backup from before deployment #%d", text, first.Number)
}

// ConversionWindow is how long a failed conversion is reported. The snapshot from before it is kept at least as long.
const ConversionWindow = Time(48 * hour)

// firstConversion returns the first of the failed attempts that w repeats, or w. The snapshots before later attempts have converted files.
func (s *State) firstConversion(w *Deployment) *Deployment {
	first := w
	for o := range s.WorkloadsOf(w.Project) {
		if o.Service == w.Service && s.Project(w.Project).RestoredAfter(o) {
			break
		}
		if o.Number < w.Number && o.Service == w.Service && o.PhaseMetadata[MetadataConversion] != "" {
			if !o.Status.InVain() {
				break
			}
			first = o
		}
	}
	return first
}
