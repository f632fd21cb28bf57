package placement

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/inventory"
)

// PlanMove is like fsm.State.PlanMove, but chooses the target if b names none.
func (s *Scheduler) PlanMove(b fsm.MoveStart) (fsm.Restore, error) {
	r, err := s.State.PlanMove(b)
	if err != nil || b.To != "" {
		return r, err
	}
	p := s.State.Project(b.Project)
	r.Node = s.placeVolumes(p, r.Volumes, func(n *fsm.Node) bool {
		hasCopy := slices.ContainsFunc(p.Volumes, func(v fsm.VolumeRecord) bool { return v.Node == n.ID && slices.Contains(r.Volumes, v.Name) })
		return !hasCopy && s.State.CheckVolumeTarget(p, r.Volumes, n.ID) == nil
	}, s.platformOf(r.From))
	return r, nil
}

// PlanFailover is like fsm.State.PlanFailover, but chooses the target if to is "".
func (s *Scheduler) PlanFailover(p *fsm.Project, from, to string, snapshot uint64) fsm.FailoverPlan {
	f := s.State.PlanFailover(p, from, to, snapshot)
	if to == "" && f.To != "" {
		f.To = s.placeVolumes(p, f.Volumes, s.takesOver(p, f), s.failoverScores(p, f)...)
		f.OtherArchitecture = s.State.ArchitectureWarning(p, f.Volumes, from, f.To)
	}
	return f
}

// VolumeStandby is like Standby for a project that fails over with its volumes from a node.
func (s *Scheduler) VolumeStandby(p *fsm.Project, from string) string {
	f := s.State.PlanFailover(p, from, "", 0)
	if f.Refused != nil {
		return ""
	}
	return s.rankVolumes(p, f.Volumes, s.takesOver(p, f), append(s.failoverScores(p, f), Spread(p.Name))...)
}

func (s *Scheduler) takesOver(p *fsm.Project, f fsm.FailoverPlan) func(*fsm.Node) bool {
	return func(n *fsm.Node) bool { return n.ID != f.From && s.State.CheckVolumeTarget(p, f.Volumes, n.ID) == nil }
}

// Promise counts the volumes of a failover against the free space of its target in later decisions.
func (s *Scheduler) Promise(node string, v *fsm.VolumeSnapshot, volumes []string) {
	if v != nil {
		s.promised()[node] += inventory.RestoredSize(v, volumes)
	}
}

// promised returns how many bytes the failovers that are planned or in progress write to each node.
func (s *Scheduler) promised() map[string]int64 {
	if s.incoming == nil {
		s.incoming = map[string]int64{}
		for p := range s.State.Projects("") {
			if f := p.Failover; f.Active() {
				s.Promise(f.To, s.State.VolumeSnapshot(p.Name, f.Snapshot), f.Volumes)
			}
		}
	}
	return s.incoming
}

// LackedSpace reports whether a failover failed because its target's disk was full. Only the error's text is recorded.
func LackedSpace(f *fsm.Failover) bool {
	return f != nil && f.Phase == fsm.FailoverFailed &&
		slices.ContainsFunc([]string{"not enough disk space", "no space left on device", "disk quota exceeded"}, func(s string) bool { return strings.Contains(f.Error, s) })
}

// failoverScores avoids the node on which the last attempt failed, unless that lacked space and only this node has it now. It prefers
// the nodes that have disk space for the volumes, then those with the same platform, then those with a copy of the snapshot, and
// among them one that has the images.
func (s *Scheduler) failoverScores(p *fsm.Project, f fsm.FailoverPlan) []Score {
	var standbys []string
	for _, w := range s.mounting(p, f.Volumes) {
		standbys = append(standbys, w.Standby)
	}
	fits := func(n *fsm.Node, promised int64) bool {
		d := s.Hosts[n.ID].Disk
		d.Free, d.DockerFree = d.Free-promised, d.DockerFree-promised
		return d.Fits(f.Snapshot, f.Volumes)
	}
	return []Score{
		Prefer(func(n *fsm.Node) bool { return !LackedSpace(p.Failover) || fits(n, 0) }),
		Prefer(func(n *fsm.Node) bool {
			return p.Failover == nil || p.Failover.Phase != fsm.FailoverFailed || p.Failover.To != n.ID
		}),
		Prefer(func(n *fsm.Node) bool { return fits(n, s.promised()[n.ID]) }),
		Prefer(func(n *fsm.Node) bool { return fits(n, 0) }),
		s.platformOf(f.From), In(f.Snapshot.Copies), In(standbys),
	}
}

// platformOf prefers the nodes with the platform of the given one. Data may depend on the CPU architecture, and an image's platforms may be unknown.
func (s *Scheduler) platformOf(node string) Score {
	from := s.State.Node(node)
	return Prefer(func(n *fsm.Node) bool { return from == nil || from.Platform == "" || n.Platform == from.Platform })
}

// RecoveryNode returns the node on which a missing volume should be restored, or "" if there is none. It avoids the node on which
// the last attempt failed. It prefers a node with room for the reservations, then one with the project's other volumes, then one that has the data.
func (s *Scheduler) RecoveryNode(p *fsm.Project, missing fsm.VolumeRecord) string {
	plan, err := s.State.PlanRecovery(p, missing)
	if err != nil {
		return ""
	}
	services := s.mounting(p, plan.Restore.Volumes)
	return s.placeVolumes(p, plan.Restore.Volumes, func(n *fsm.Node) bool { return slices.Contains(plan.Nodes, n.ID) },
		Prefer(func(n *fsm.Node) bool {
			return p.Restore == nil || p.Restore.Phase != fsm.RestoreFailed || p.Restore.Node != n.ID
		}),
		Prefer(func(n *fsm.Node) bool { return unfit(n, s.current().loads[n.ID], services...) == "" }),
		Prefer(func(n *fsm.Node) bool {
			return slices.ContainsFunc(p.Volumes, func(v fsm.VolumeRecord) bool { return v.Node == n.ID })
		}), In(plan.Holders))
}

// placeVolumes is like rankVolumes, and counts the volumes' services on that node in later decisions.
func (s *Scheduler) placeVolumes(p *fsm.Project, volumes []string, valid func(*fsm.Node) bool, scores ...Score) string {
	node := s.rankVolumes(p, volumes, valid, scores...)
	for _, w := range s.mounting(p, volumes) {
		s.current().add(w, node, true)
	}
	return node
}

// rankVolumes returns the best valid node for volumes and their services, or "". scores take precedence over the usual ranking.
func (s *Scheduler) rankVolumes(p *fsm.Project, volumes []string, valid func(*fsm.Node) bool, scores ...Score) string {
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *fsm.Node) bool { return !valid(n) })
	if len(nodes) == 0 {
		return ""
	}
	group := s.mounting(p, volumes)
	if len(group) == 0 { // rank the nodes for the service that will mount them
		group = []*fsm.Deployment{{Project: p.Name}}
	}
	s.application(group[0]).rank(group, nodes)
	Rank(nodes, append([]Score{Prefer(s.Schedulable)}, scores...)...)
	return nodes[0].ID
}

// mounting returns the project's live workloads that mount one of the volumes.
func (s *Scheduler) mounting(p *fsm.Project, volumes []string) []*fsm.Deployment {
	return slices.DeleteFunc(s.State.ActiveWorkloads(p), func(w *fsm.Deployment) bool { return !mounts(w, volumes) })
}

func mounts(w *fsm.Deployment, volumes []string) bool {
	return slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return slices.Contains(volumes, v.Name) })
}

// destination returns the node that a live workload's volumes are being moved or restored to, or "".
func destination(p *fsm.Project, w *fsm.Deployment) string {
	switch {
	case p.Failover.Active() && mounts(w, p.Failover.Volumes):
		return p.Failover.To
	case p.Restore.Active() && p.Restore.Preview == 0 && mounts(w, p.Restore.Volumes):
		return p.Restore.Node
	}
	return ""
}
