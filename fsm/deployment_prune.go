package fsm

import (
	"maps"
	"slices"

	"kontiki/internal/base/feature"
)

// KeepDeployments is the number of deployments kept per project, in addition to those in progress or still serving.
const KeepDeployments = 100

// Limits on other kinds of history. Without these limits, history would grow without bound in memory, in snapshots and
// in the transfer to each new node.
const (
	keepTombstones = 10_000 // tombstones retained; a mirror that falls further behind must compare its whole database with the state
	keepAudit      = 10_000 // audit records retained
	pruneBatch     = 8      // deployments pruned per log entry: small enough to be fast, large enough to keep up
	pruneScanLimit = 64     // deployments examined per log entry, in addition to Settings.Keep
)

// pruneDeployments removes finished deployments that are older than the project's newest KeepDeployments deployments and
// have no data left on any node. It is called when a deployment is added and when a node has cleaned up.
func (t *tx) pruneDeployments(project string) {
	s := t.state()
	p := s.Project(project)
	if p == nil || p.NextNumber <= KeepDeployments+1 {
		return
	}
	var gone []*Deployment
	looked, most := 0, pruneScanLimit+s.Settings().Keep
	kept := s.lastToMount(p)
	maps.Copy(kept, s.lastToWrite(p))
	if t.has(feature.Recovery) {
		for _, id := range s.awaitedStarts(p) {
			kept[id] = true
		}
		if d := s.lastToDeclareDomains(project, 0); d != nil && len(d.Spec.Domains) > 0 {
			kept[d.ID], kept[d.RollbackOf] = true, true // a promotion is recognized by its preview
		}
	}
	for d := range s.oldestOf(project) {
		if kept[d.ID] {
			continue
		}
		if looked++; d.Number >= p.NextNumber-KeepDeployments || looked > most || len(gone) == pruneBatch {
			break
		}
		if d.over() && d.ID != p.Active {
			gone = append(gone, d)
		}
	}
	gone = append(gone, s.prunableChildren(p, kept)...)
	if len(gone) == 0 {
		return
	}
	needed := t.awaited()
	for _, d := range gone {
		if !needed[d.ID] && !s.holdsTaskLock(d) {
			t.retireBlobs(d)
			drop(t, tableDeployments, d.ID, d)
		}
	}
}

// lastToWrite returns the IDs of the last database and the last other workload that wrote to each volume, host path or driver volume
// that has data. They are not pruned, because a service that returns to that data is compared with them.
func (s *State) lastToWrite(p *Project) map[string]bool {
	type use struct {
		name     string
		database bool
	}
	ids, seen := map[string]bool{}, map[use]bool{}
	if !s.Has(feature.ReplacedData) || len(p.Volumes)+len(p.HostRights) == 0 {
		return nil
	}
	for w := range s.WorkloadsOf(p.Name) {
		ran := (w.Status == StatusActive || w.Status == StatusSuperseded) && !w.Preview
		if len(ids) == 3*MaxServices || !ran || !w.HasUnmanagedData() && (!w.HasVolumes() || w.OneShot) || w.skippedStart() {
			continue
		}
		for _, v := range w.Spec.Container.storage() {
			exists := !w.mounts(v.Name) || slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == v.Name })
			reads := slices.ContainsFunc(w.Spec.Container.Volumes, func(m Volume) bool { return m.Name == v.Name && m.Path == v.Path && m.ReadOnly })
			if u := (use{v.Name, w.RunsDatabase()}); exists && !reads && !seen[u] {
				ids[w.ID], seen[u] = true, true
			}
		}
	}
	return ids
}

// prunableChildren returns the oldest child deployments that remain only as history and are older than the project's
// newest KeepDeployments deployments. A child that a later deployment still uses is never returned, whatever its age.
func (s *State) prunableChildren(p *Project, kept map[string]bool) (out []*Deployment) {
	for w := range walk[Deployment](s.txn.Get(tableDeployments, byWorkload+"_prefix", key(p.Name))) {
		if w.Number >= p.NextNumber-KeepDeployments || len(out) == 2*MaxServices {
			break
		}
		if w.IsChild() && w.over() && !kept[w.ID] {
			out = append(out, w)
		}
	}
	return out
}

// over reports whether nothing is left of the deployment but its history.
func (d *Deployment) over() bool { return d.GivenUp() && len(d.Instances) == 0 }

// awaited returns the IDs of the deployments that have pending repairs. Nodes need the records of those deployments to know
// what to remove.
func (t *tx) awaited() map[string]bool {
	needed := map[string]bool{}
	for n := range t.state().Nodes() {
		for r := range t.state().PendingRepairs(n.ID) {
			needed[r.Deployment] = true
		}
	}
	return needed
}

// oldestOf iterates over a project's deployments, lowest number first.
func (s *State) oldestOf(project string) func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.Get(tableDeployments, byProject+"_prefix", key(project)))
}
