package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// VolumeAcceptChange accepts the new volume paths of the project's most recent deployment that was refused for changing
// them; see State.CheckVolumeChange.
type VolumeAcceptChange struct {
	Project    string `cbor:"project"`
	Deployment string `cbor:"deployment"` // ID of the refused deployment
}

// Kind implements Body.
func (VolumeAcceptChange) Kind() Kind { return "volume.accept_change" }

func init() {
	registerAt(Level8, true, applyVolumeAcceptChange, func(b VolumeAcceptChange) string { return b.Project })
}

func applyVolumeAcceptChange(t *tx, _ Command, b VolumeAcceptChange) (any, error) {
	old := t.state().Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	if d := t.state().RefusedVolumeChange(old); d == nil || d.ID != b.Deployment {
		return nil, errs.New(errs.Conflict, "deployment %q of project %q has no pending volume path change to accept", clip(b.Deployment), b.Project).
			WithField("deployment").WithHint("see the pending change with: kontiki volume list %s", b.Project)
	}
	p := *old
	p.VolumeChange = b.Deployment
	put(t, tableProjects, &p, &p.Indexes)
	return nil, nil
}

// RefusedVolumeChange returns the newest failed deployment that is newer than the active deployment and whose volume paths
// would hide the active deployment's data. It returns nil if there is none.
func (s *State) RefusedVolumeChange(p *Project) *Deployment {
	active := s.ActiveOf(p)
	for d := range s.WorkloadsOf(p.Name) {
		if active == nil || d.Number <= active.Number {
			continue
		}
		owner := s.Owner(d)                                                                                                  // a service with a pending repair can outlast it
		spared := s.Has(feature.ReplacedData) && d.Status == StatusCancelled && owner != nil && owner.Status == StatusFailed // see CheckOtherServices
		if d.Status != StatusFailed && !spared {
			continue
		}
		// A rollback or a start is also refused for PostgreSQL's image.
		if s.DescribeVolumeChange(d) != "" && (!s.returnsToData(d) || s.Has(feature.Databases) && s.MajorVersionChange(d)+s.DistributionChange(d) != "") {
			return d
		}
	}
	return nil
}

// DescribeVolumeChanges is like DescribeVolumeChange for all services of w's deployment, because accepting one change accepts them all.
func (s *State) DescribeVolumeChanges(w *Deployment) string {
	var changes []string
	for _, other := range s.Workloads(s.Owner(w)) {
		if change := s.DescribeVolumeChange(other); change != "" && other.Service != w.Service && other.Replica == 0 {
			changes = append(changes, other.Qualify(change))
		}
	}
	if changes == nil {
		return s.DescribeVolumeChange(w)
	}
	return w.Qualify(s.DescribeVolumeChange(w)) + "; " + strings.Join(changes, "; ")
}

// DescribeVolumeChange returns why the workload would not be able to use the live data, or "".
func (s *State) DescribeVolumeChange(w *Deployment) string {
	if change := s.changeFrom(s.dataSource(w), w); change != "" {
		return change
	}
	if !s.Has(feature.Databases) || w.Attached != "" {
		return ""
	}
	return cmp.Or(s.MajorVersionChange(w), s.DistributionChange(w))
}

// changeFrom returns the DataChange of w, or else its formerData. live is its dataSource.
func (s *State) changeFrom(live, w *Deployment) string {
	if live == nil {
		return s.formerData(w)
	}
	return cmp.Or(s.DataChange(live, w.asRun()), s.formerData(w))
}

// dataSource returns the workload whose data w is expected to keep, or nil. That is its Predecessor or RemovedDatabase. If named services replace a
// single container and none of them succeeds it, their main service is expected to.
func (s *State) dataSource(w *Deployment) *Deployment {
	if live := cmp.Or(s.Predecessor(w), s.RemovedDatabase(w)); live != nil || !s.Has(feature.ReplacedData) {
		return live
	}
	owner, single := s.Owner(w), s.Workload(s.ActiveOf(s.Project(w.Project)), "")
	if single == nil || s.Workload(owner, "") != nil || w.Service != owner.mainService() ||
		slices.ContainsFunc(s.Workloads(owner), func(o *Deployment) bool { return !o.OneShot && s.Predecessor(o) == single }) {
		return nil
	}
	return single
}

// RemovedDatabase returns the database of an earlier deployment that last wrote a volume of the database w, if no live service has
// that volume. Otherwise it returns nil.
func (s *State) RemovedDatabase(w *Deployment) *Deployment {
	p := s.Project(w.Project)
	if !s.Has(feature.ReplacedData) || w.Attached != "" || w.Preview || !w.RunsDatabase() || s.ActiveOf(p) == nil {
		return nil
	}
	for _, v := range w.Spec.Container.NamedVolumes() {
		mounts := func(o *Deployment) bool { return !o.OneShot && !o.Preview && o.mounts(v.Name) }
		if len(nodesOf(p.Volumes, v.Name)) == 0 || p.VolumeWriters[v.Name].Restored || slices.ContainsFunc(s.ActiveWorkloads(p), mounts) {
			continue
		}
		for old := range s.WorkloadsOf(p.Name) {
			if mounts(old) && old.ID != w.ID && (old.Status == StatusSuperseded || old.RunsDatabase() && slices.ContainsFunc(old.Targets, old.leftData)) {
				if old.RunsDatabase() && old.DatabaseEngine() == w.DatabaseEngine() && old.Attached == "" {
					return old
				}
				break
			}
		}
	}
	return nil
}

// isRedeployment reports whether the workload runs the image of an earlier deployment. The unnamed child of a new deployment
// also has RollbackOf, which names its parent.
func (d *Deployment) isRedeployment() bool { return d.RollbackOf != "" && d.RollbackOf != d.Parent }

// returnsToVolumes reports whether the workload has volumes that were in use before. A preview's never were.
func (s *State) returnsToVolumes(d *Deployment) bool {
	return d.isRedeployment() && !(s.Has(feature.PreviewPromotion) && s.Promotes(d))
}

// returnsToData is like returnsToVolumes, except if a database's earlier options would ignore the current data in those volumes.
func (s *State) returnsToData(d *Deployment) bool {
	live := s.dataSource(d)
	return s.returnsToVolumes(d) && (live == nil || !s.Has(feature.ReplacedData) || databaseOptionChange(live, d.asRun()) == "")
}

// asRun returns the workload with its image's volumes, which the spec of a promoted preview lacks until it is live.
func (d *Deployment) asRun() *Deployment {
	if d.isRedeployment() {
		return d.Keeping()
	}
	return d
}

// acceptedChange returns the workload of w's service in the refused deployment that an operator has accepted since the last
// deployment went live, or nil. Accepting a deployment's change covers all of its services.
func (s *State) acceptedChange(w *Deployment) *Deployment {
	p := s.Project(w.Project)
	ok := s.Deployment(p.VolumeChange)
	if ok == nil || ok.Number <= s.ActiveOf(p).Number {
		return nil
	}
	return s.Workload(s.Owner(ok), w.Service)
}

// CheckVolumeChange returns an error if the deployment would start without the active deployment's data because their
// volume paths differ, unless an operator has accepted the new paths. A rollback to volumes that were in use
// before is allowed; see returnsToData.
func (s *State) CheckVolumeChange(d *Deployment) error {
	p := s.Project(d.Project)
	active, live := s.ActiveOf(p), s.dataSource(d)
	change := s.changeFrom(live, d)
	if change == "" || s.returnsToData(d) {
		return nil
	}
	d = d.asRun()
	if ok := s.acceptedChange(d); ok != nil && ok.Number > active.Number && slices.Equal(ok.asRun().Spec.Container.Volumes, d.Spec.Container.Volumes) &&
		(!s.Has(feature.ReplacedData) || s.changeFrom(live, ok) == change) {
		return nil
	}
	err := errs.New(errs.Conflict, "the deployment would start without the existing data: %s", change).WithField("volumes")
	if change == s.formerData(d) || change == s.databaseChange(live, d) {
		return err.WithHint("#%d is still live. If this source is outdated, deploy the current one. To switch on purpose, stop every service but the databases, save the current data "+
			"with `kontiki db dump` or `kontiki volume export`, run `kontiki volume accept-change %s`, deploy again, import the data, and start the services. "+
			"Then remove any added database that you have left, or a later deployment may use its outdated data", active.Number, p.Name)
	}
	if s.Has(feature.ReplacedData) && d.Scale > 1 && live.Scale <= 1 {
		return err.WithHint("#%d is still live. Keep one replica or, if the service does not need that data, run `kontiki volume accept-change %s` and deploy again", active.Number, p.Name)
	}
	if s.Has(feature.ReplacedData) && !live.RunsDatabase() {
		choice, release := "Either keep its image and volume paths, or run", ""
		if dropped := droppedImageData(live, d); dropped != nil {
			choice = "Add a volume at the application's data directory and deploy, which fails once more. Then run"
			if live.Service == d.Service { // an image's volume belongs to one service
				choice = "If the application still stores its data there, add `VOLUME " + strings.Join(dropped, " ") + "` to the Dockerfile. " +
					"Otherwise add a volume at its new data directory and deploy, which fails once more. Then run"
			}
		}
		if len(d.Spec.Container.Release) > 0 {
			release = ". Then " + RepeatRelease(d.Service != "")
		}
		return err.WithHint("#%d is still live. %s `kontiki volume accept-change %s`, redeploy, and move the files with "+
			"`kontiki volume export` and `kontiki volume import`%s. The old volume is kept; see `kontiki volume list %[3]s`", active.Number, choice, p.Name, release)
	}
	return err.WithHint("#%d is still live. Either keep its image and volume paths, or migrate the data: export it (for example with pg_dumpall), run "+
		"`kontiki volume accept-change %s`, redeploy, and import it. The old volume is kept for rollbacks", active.Number, p.Name)
}

// CheckOtherServices is CheckVolumeChange for the services that are deployed with the one-shot service d. A
// deployment that will be refused must not migrate the live data first.
func (s *State) CheckOtherServices(d *Deployment) error {
	if !d.OneShot || d.IsJob() || !s.Has(feature.ReplacedData) {
		return nil
	}
	for _, w := range s.Workloads(s.Owner(d)) {
		if w.Status.Terminal() || w.Stopped {
			continue
		}
		if err := s.CheckVolumeChange(w); err != nil {
			return inService(w.Service, err)
		}
	}
	return nil
}

// droppedImageData returns the paths of the image volumes of live that next lacks, if next has no new volume to import their data into.
func droppedImageData(live, next *Deployment) []string {
	live = live.Keeping()
	dropped := slices.DeleteFunc(live.Spec.Container.ImageData(), func(v Volume) bool { return next.mounts(v.Name) })
	if len(dropped) == 0 || next.HasUnmanagedData() || slices.ContainsFunc(next.Spec.Container.Volumes, func(v Volume) bool { return !live.mounts(v.Name) }) {
		return nil
	}
	return pathsOf(dropped)
}

// RepeatRelease returns the last step of moving data into a new volume, for a project with a release command. A deployment skips
// named services that are unchanged.
func RepeatRelease(services bool) string {
	if services {
		return "deploy again with a changed source or build.no_cache, because the release command ran on the empty volume"
	}
	return "deploy again, because the release command ran on the empty volume"
}

// DataChange is like VolumeChange, and also covers host paths, driver volumes, a database's options, a service that gets
// several replicas, and one that leaves an attached database.
func (s *State) DataChange(live, next *Deployment) string {
	if change := VolumeChange(live, next); change != "" || !s.Has(feature.ReplacedData) || next.Preview || next.OneShot {
		return change
	}
	if change := swappedVolume(live, next); change != "" && s.Promotes(next) { // the preview's volume may hold test data
		return change
	}
	if next.Service != "" && (next.Scale > 1 || next.Spec.Replicas == ReplicasAll) {
		for _, v := range live.Keeping().Spec.Container.ImageData() {
			if !next.mounts(v.Name) && !next.Spec.Container.Runtime.hasTmpfs(v.Path) {
				return fmt.Sprintf("the data is in the image's volume at %s, which is kept only for a service with one replica", v.Path)
			}
		}
	}
	return cmp.Or(unmanagedChange(live, next), databaseOptionChange(live, next), s.databaseChange(live, next))
}

// swappedVolume describes a volume of live that next replaces with another at the same path, or returns "".
func swappedVolume(live, next *Deployment) string {
	for _, old := range live.Spec.Container.Volumes {
		for _, v := range next.Spec.Container.Volumes {
			if v.Path == old.Path && v.Name != old.Name && !old.ReadOnly {
				return replacedVolume(old, v)
			}
		}
	}
	return ""
}

// VolumeChange describes how next would lose access to data that live keeps in a volume, and names the paths. It returns ""
// if next keeps access to all data. It reports only changes that follow from the VOLUME paths of the two images. It does not
// report changes that a project requests explicitly: removing or renaming a declared volume, a tmpfs, image_volumes: fresh,
// several replicas, or a preview. For services, it also reports a different volume at the same path, because a service's
// volumes may be named after a folder of the source or after the service.
func VolumeChange(live, next *Deployment) string {
	if change := swappedVolume(live, next); change != "" && (live.Service != "" || next.Service != "") && !next.Preview && !next.OneShot {
		return change
	}
	nextPaths, known := next.declared()
	if !known || !live.IsImage() || !next.KeepsImageData() {
		return ""
	}
	live = live.Keeping()
	livePaths, _ := live.declared()
	before, after := live.Spec.Container.Volumes, next.Spec.Container.Volumes
	added := slices.DeleteFunc(slices.Clone(after), func(v Volume) bool { return live.mounts(v.Name) })
	addedByImage := pathsOf(Container{Volumes: added}.ImageData())
	for _, old := range before {
		at := slices.IndexFunc(after, func(v Volume) bool { return v.Path == old.Path })
		switch {
		case next.Spec.Container.Runtime.hasTmpfs(old.Path):
		case at >= 0 && after[at].Name != old.Name && (old.OfImage() || after[at].OfImage()):
			return replacedVolume(old, after[at])
		case at < 0 && old.OfImage() && len(nextPaths)+len(added) == 0:
			return fmt.Sprintf("the data is in a volume at %s, but the new image declares no VOLUME", old.Path)
		case at < 0 && old.OfImage():
			now := slices.Concat(nextPaths, pathsOf(added))
			slices.Sort(now)
			return fmt.Sprintf("the data is in a volume at %s, but the new deployment mounts its volumes at %s", old.Path, strings.Join(slices.Compact(now), ", "))
		}
		if !next.mounts(old.Name) {
			continue
		}
		for _, path := range addedByImage {
			if strings.HasPrefix(path, old.Path+"/") {
				return fmt.Sprintf("the data is in a volume at %s, but the new image's VOLUME %s would hide part of that data", old.Path, path)
			}
		}
		// A declared volume stays mounted, but the application has moved its data directory.
		if slices.Contains(livePaths, old.Path) && !slices.Contains(nextPaths, old.Path) && len(addedByImage) > 0 {
			return fmt.Sprintf("the data is in a volume at %s, but the new image declares its VOLUME at %s", old.Path, strings.Join(addedByImage, ", "))
		}
	}
	return ""
}

// hasTmpfs reports whether the key tmpfs or mounts puts a tmpfs at path. Apply relies on Mounts being empty below Level9.
func (r Runtime) hasTmpfs(path string) bool {
	return slices.Contains(r.Tmpfs, path) || slices.ContainsFunc(r.Mounts, func(m Mount) bool { return m.Type == MountTmpfs && m.Target == path })
}

func replacedVolume(old, next Volume) string {
	return fmt.Sprintf("the data at %s is in volume %q, but the new deployment mounts volume %q at that path", old.Path, old.Name, next.Name)
}
