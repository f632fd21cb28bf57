package fsm

import (
	"fmt"
	"slices"

	"kontiki/internal/base/feature"
)

// formerData describes how the workload w would return to a volume that the project has left for another place, as when an old commit
// is deployed again. Otherwise it returns "". A volume that has no successor may come back, because that undoes a removal.
func (s *State) formerData(w *Deployment) string {
	p := s.Project(w.Project)
	if !s.Has(feature.ReplacedData) || w.Preview || w.OneShot || w.Attached != "" || w.Reverts != "" || s.ActiveOf(p) == nil {
		return ""
	}
	for _, v := range w.Spec.Container.NamedVolumes() {
		last := s.FormerUser(p, v.Name)
		if v.ReadOnly || last == nil {
			continue
		}
		if now := s.successorOf(p, w, last); now != "" {
			return fmt.Sprintf("volume %s is no longer in use, and lacks what has since been written to %s", v.Name, now)
		}
	}
	return ""
}

// FormerUser returns the newest superseded workload that mounts an existing volume. It returns nil if there is none, or if an active one does.
func (s *State) FormerUser(p *Project, volume string) *Deployment {
	if len(nodesOf(p.Volumes, volume)) == 0 {
		return nil
	}
	mounts := func(o *Deployment) bool { return !o.OneShot && !o.Preview && o.mounts(volume) }
	if slices.ContainsFunc(s.ActiveWorkloads(p), mounts) {
		return nil
	}
	for o := range s.WorkloadsOf(p.Name) {
		if o.Status == StatusSuperseded && mounts(o) {
			return o
		}
	}
	return nil
}

// successorOf names the place that may have taken over the data of the superseded workload last, whose volume w mounts. It returns
// "" if there is none.
func (s *State) successorOf(p *Project, w, last *Deployment) string {
	if live := s.ActiveFor(w); !w.RunsDatabase() && live != nil {
		kept := s.ownVolumes(s.Owner(w))
		for _, v := range live.Spec.Container.NamedVolumes() {
			if !v.ReadOnly && !slices.Contains(kept, v.Name) && !last.mounts(v.Name) {
				return "volume " + v.Name
			}
		}
	}
	if !w.RunsDatabase() || w.DataIsDisposable() {
		return ""
	}
	for _, o := range s.ActiveWorkloads(p) {
		// A cache or another engine that ran beside it has data of its own.
		unrelated := o.Attached == "" && s.Workload(s.Owner(last), o.Service) != nil && (o.DatabaseEngine() != w.DatabaseEngine() || o.DatabaseEngine() == EngineRedis)
		if o.mayReplaceDatabase(w) && !unrelated {
			return "the database " + o.Service
		}
		for _, link := range o.Spec.Network.Links {
			if slices.ContainsFunc(s.ActiveWorkloads(s.Project(link)), func(linked *Deployment) bool {
				return slices.Contains(linked.Spec.Network.Links, p.Name) && linked.mayReplaceDatabase(w)
			}) {
				return "the database of project " + link
			}
		}
	}
	return ""
}

// mayReplaceDatabase reports whether d runs a database that could have the data of another. A cache does not replace an SQL database.
func (d *Deployment) mayReplaceDatabase(other *Deployment) bool {
	return d.RunsDatabase() && (d.DatabaseEngine() == EngineRedis) == (other.DatabaseEngine() == EngineRedis)
}
