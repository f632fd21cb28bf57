package fsm

import (
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// retainedWriters returns the earlier workloads of w's service, or the earlier databases, that last wrote data that w would open. It
// omits data that a live one has, and deleted volumes.
func (s *State) retainedWriters(w *Deployment) []*Deployment {
	var all []*Deployment
	if old := s.formerWriter(w, w.sharesUnmanaged); old != nil && old.RunsDatabase() && old.HasUnmanagedData() {
		all = append(all, old)
	}
	for _, v := range w.Keeping().Spec.Container.Volumes {
		all = append(all, s.retainedVolumeWriter(w, v))
	}
	return slices.DeleteFunc(all, func(o *Deployment) bool { return o == nil })
}

// retainedVolumeWriter is like retainedWriters for one volume. It may return nil.
func (s *State) retainedVolumeWriter(w *Deployment, v Volume) *Deployment {
	if v.ReadOnly || len(nodesOf(s.Project(w.Project).Volumes, v.Name)) == 0 {
		return nil
	}
	return s.formerWriter(w, func(o *Deployment) bool { return o.mounts(v.Name) })
}

// formerWriter is like retainedWriters for the data that hasData selects. It may return nil.
func (s *State) formerWriter(w *Deployment, hasData func(*Deployment) bool) *Deployment {
	writes := func(o *Deployment) bool {
		sameServer := o.Service == w.Service || o.RunsDatabase() && w.RunsDatabase() && o.DatabaseEngine() == w.DatabaseEngine()
		return sameServer && !o.OneShot && !o.Preview && hasData(o)
	}
	if w.OneShot || w.Attached != "" || slices.ContainsFunc(s.ActiveWorkloads(s.Project(w.Project)), writes) {
		return nil
	}
	for old := range s.WorkloadsOf(w.Project) {
		if writes(old) && (old.Status == StatusSuperseded || slices.ContainsFunc(old.Targets, old.leftData)) {
			return old
		}
	}
	return nil
}

// checkRetainedData returns an error if the database w would open a volume that no live database has, and the tags show that a later
// release series wrote it. PostgreSQL refuses such data by itself.
func (s *State) checkRetainedData(w *Deployment) *errs.Error {
	if !s.Has(feature.ReplacedData) || !w.RunsDatabase() || w.DatabaseEngine() == EnginePostgres || w.Attached != "" || w.Preview || s.Owner(w).ConfirmStateful {
		return nil
	}
	p := s.Project(w.Project)
	name, tag := splitImage(w.Source.Image.Reference)
	for _, v := range w.Spec.Container.Volumes {
		live := slices.ContainsFunc(s.ActiveWorkloads(p), func(o *Deployment) bool { return o.RunsDatabase() && o.mounts(v.Name) })
		if live || v.ReadOnly || !w.holdsDatabase(v) {
			continue
		}
		image := p.VolumeWriters[v.Name].Image // not recorded for MySQL and MongoDB
		if old := s.retainedVolumeWriter(w, v); image == "" && old != nil && old.Source.Image != nil && !p.RestoredAfter(old) {
			image = old.Source.Image.Reference
		}
		oldName, oldTag := splitImage(image)
		if name == oldName && earlierSeries(tag, oldTag) {
			return errs.New(errs.Conflict, "volume %q was written by %s:%s, and %s:%s may not be able to read it", v.Name, oldName, oldTag, name, tag).WithField("image").
				WithHint("deploy the database with the image %s. If it supports the downgrade, change the image in a second deployment. "+
					"If you do not need the data, run: kontiki volume delete %s %s", image, p.Name, v.Name)
		}
	}
	return nil
}
