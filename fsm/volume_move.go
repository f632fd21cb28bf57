package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// enterMovePhase stores a move in a new phase.
func (t *tx) enterMovePhase(project string, r Restore, phase RestorePhase) {
	move := *r.Move
	r.Phase, r.Move, move.Done = phase, &move, 0
	if phase == RestoreFailed && t.has(feature.SafetySnapshots) {
		move.FailedAt = t.now
	}
	t.putRestore(project, r)
}

// snapshotForMove enters a phase in which the source creates a snapshot.
func (t *tx) snapshotForMove(project string, r Restore, phase RestorePhase) {
	r.Previous = r.Snapshot
	r.Snapshot = t.addSnapshot(VolumeSnapshot{Project: project, Node: r.From, Volumes: r.Volumes, Trigger: SnapshotMove, MaxPause: MaxSnapshotPause})
	t.enterMovePhase(project, r, phase)
}

// moveSnapshotEnded advances the project's move if it was waiting for v.
func (t *tx) moveSnapshotEnded(v *VolumeSnapshot) {
	switch r := t.state().Project(v.Project).Restore; {
	case !r.Moving() || r.Snapshot != v.Number:
	case v.Status != SnapshotComplete:
		t.failMove(v.Project, "node "+r.From+" cannot create a snapshot: "+v.Error)
	case r.Phase == RestoreCopying:
		t.enterMovePhase(v.Project, *r, RestoreVerifying)
	case r.Phase == RestoreStopping:
		t.enterMovePhase(v.Project, *r, RestoreWriting)
	default:
		t.failMove(v.Project, "the final snapshot was created while the services were running")
	}
}

// advanceMove ends the current phase of the project's move, unless that phase ends with its snapshot.
func (t *tx) advanceMove(p *Project) {
	switch r := *p.Restore; {
	case r.Phase == RestoreVerifying && r.Move.Round < maxMoveRounds && t.now-r.Move.RoundAt > shortMoveRound:
		r.Move = &Move{First: r.Move.First, Round: r.Move.Round + 1, RoundAt: t.now}
		t.snapshotForMove(p.Name, r, RestoreCopying)
	case r.Phase == RestoreVerifying:
		t.snapshotForMove(p.Name, r, RestoreSyncing)
	case r.Phase == RestoreSyncing:
		t.stopForMove(p, r)
	case r.Phase == RestoreWriting:
		t.completeMove(p, r)
	}
}

// stopForMove stops everything that writes to the volumes. From this log entry on, CheckRestore keeps containers from starting.
func (t *tx) stopForMove(p *Project, r Restore) {
	s, reason := t.state(), "moving to node "+r.Node
	r.Services = nil // a user may have stopped services since the move began
	for _, w := range s.runningUsers(p, r.Volumes) {
		r.Services = with(r.Services, w.Service)
		t.stop(w, reason)
	}
	for _, d := range collect(s.OnDemand()) {
		if d.Project == p.Name && d.mountsAny(r.Volumes) {
			t.stopOnDemand(d, reason)
		}
	}
	t.enterMovePhase(p.Name, r, RestoreStopping)
	t.noteMoveHealth(p.Name, r, reason)
}

// noteMoveHealth updates the project's health after a move has stopped or resumed services.
func (t *tx) noteMoveHealth(project string, r Restore, reason string) {
	if len(r.Services) == 0 {
		return
	}
	p, status := *t.state().Project(project), HealthStarting
	if live := t.state().ActiveOf(&p); live.IsParent() && !r.Active() {
		status, reason = t.state().servicesHealth(live)
	}
	p.Health = p.Health.withStatus(status, reason, t.now)
	put(t, tableProjects, &p, &p.Indexes)
}

// completeMove switches to the target. The final snapshot is the way back if the target fails; see releaseMoveSnapshots.
func (t *tx) completeMove(p *Project, r Restore) {
	reason, move := "moved to node "+r.Node, *r.Move
	move.Scheduled = t.has(feature.SafetySnapshots) && t.state().SnapshotPolicy(p).Enabled()
	r.Move = &move
	t.enterMovePhase(p.Name, r, RestoreComplete)
	t.resumeServices(p.Name, r.From, reason)
	t.reassignVolumes(reassignment{Project: p.Name, Volumes: r.Volumes, From: r.From, To: r.Node, Snapshot: r.Snapshot, Reason: reason})
	t.eraseMoveSnapshots(p.Name, r, func(v *VolumeSnapshot) bool {
		return v.Number == r.Snapshot && (t.has(feature.SafetySnapshots) || t.state().SnapshotPolicy(p).Enabled())
	})
}

// releaseMoveSnapshots deletes the snapshots that the project's last move has kept, once the services are healthy with the same data
// on the volumes' owner. Until then, a recovery may need them. A project with a schedule keeps the final snapshot of a completed move.
func (t *tx) releaseMoveSnapshots(project string) {
	s := t.state()
	p := s.Project(project)
	r := p.Restore
	if !t.has(feature.SafetySnapshots) || r == nil || r.Move == nil || r.Move.Adopted {
		return
	}
	if r.Phase == RestoreComplete && !r.Move.Scheduled && !s.SnapshotPolicy(p).Enabled() && s.healthyOn(p, r.Volumes, r.Node, 0) ||
		r.Move.FailedAt != 0 && s.healthyOn(p, r.Volumes, r.From, r.Move.FailedAt) { // an earlier status may be outdated
		t.eraseMoveSnapshots(project, *r, func(v *VolumeSnapshot) bool { return len(v.Discarded) > 0 || p.Failover.uses(v.Number) })
	}
}

// healthyOn reports whether services run with the volumes, all of them have become healthy on the node no earlier than since, and
// none of the volumes is missing there.
func (s *State) healthyOn(p *Project, volumes []string, node string, since Time) bool {
	healthy := func(w *Deployment) bool {
		return slices.ContainsFunc(w.Instances, func(i Instance) bool { return i.Node == node && i.Status == HealthHealthy && i.Since >= since })
	}
	missing := func(r VolumeRecord) bool {
		return r.Node == node && r.Missing != "" && slices.Contains(volumes, r.Name)
	}
	users := s.runningUsers(p, volumes)
	return len(users) > 0 && every(users, healthy) && !slices.ContainsFunc(p.Volumes, missing)
}

// keepMoveSnapshots prevents releaseMoveSnapshots from deleting the snapshots of a volume that is being adopted.
func (t *tx) keepMoveSnapshots(project, volume string) {
	if old := t.state().Project(project).Restore; t.has(feature.SafetySnapshots) && old != nil && old.Move != nil && slices.Contains(old.Volumes, volume) {
		r, move := *old, *old.Move
		r.Move, move.Adopted = &move, true
		t.putRestore(project, r)
	}
}

// failMove ends a move before the switch, and resumes the services on the source.
func (t *tx) failMove(project, failure string) {
	s := t.state()
	old := s.Project(project).Restore
	r := *old
	if r.Error = failure; !old.moveHasStopped() {
		r.Services = nil
	}
	t.enterMovePhase(project, r, RestoreFailed)
	t.resumeServices(project, "", "the move failed")
	t.abandonRepairs(r.Node, "the move failed", func(x *Repair) bool { return x.Project == project && x.Kind == RepairFetchImage })
	if old.Phase == RestoreWriting {
		t.discardCopies(project, r.Volumes, r.Node, "copy from a failed move")
	}
	// If the source, its engine or its disk is down, a snapshot may be the only copy of its data; see releaseMoveSnapshots.
	keep := s.checkReady(r.From) != nil
	if last := s.VolumeSnapshot(project, r.Snapshot); t.has(feature.SafetySnapshots) {
		keep = keep || last != nil && last.Status == SnapshotFailed || !s.healthyOn(s.Project(project), r.Volumes, r.From, 0)
	}
	t.eraseMoveSnapshots(project, r, func(v *VolumeSnapshot) bool { return keep && v.Status == SnapshotComplete })
}

// discardCopies orders the target of a failed move, restore or failover to delete the volumes that it may have created.
func (t *tx) discardCopies(project string, volumes []string, node, reason string) {
	for _, name := range volumes {
		if t.state().Project(project).volume(name, node) >= 0 {
			continue // a replica has started to use it
		}
		t.editVolumes(project, func(p *Project) { p.record(name, node) })
		t.setAside(project, name, node, reason)
		if p := *t.state().Project(project); t.state().staying(node) {
			p.StaleVolumes = slices.Clone(p.StaleVolumes)
			p.StaleVolumes[len(p.StaleVolumes)-1].Deleting = true
			put(t, tableProjects, &p, &p.Indexes)
		}
	}
}

// resumeServices places the services that the project's move has stopped on their nodes again, except on the given one.
// Unlike a start, this needs no deployment, which could fail and leave them stopped, and it also works on a drained node.
func (t *tx) resumeServices(project, except, reason string) {
	p := t.state().Project(project)
	for _, w := range t.state().ActiveWorkloads(p) {
		if !w.Stopped || !slices.Contains(p.Restore.Services, w.Service) {
			continue
		}
		c := w.clone()
		if c.Stopped = false; c.IsChild() {
			c.Health = c.Health.withStatus(HealthStarting, reason, t.now)
		}
		for i, x := range c.Instances {
			c.Instances[i].Condition = x.withStatus(HealthStarting, reason, t.now)
		}
		t.event(c, "", eventResumed)
		put(t, tableDeployments, c, &c.Indexes)
		for _, node := range without(c.Targets, except) {
			if t.state().Node(node) == nil { // the source may be removed while the target writes
				continue
			}
			t.abandonRepairs(node, reason, func(x *Repair) bool { return x.Deployment == c.ID && x.Kind == RepairRetire })
			t.orderOnce(&Repair{Kind: RepairPlace, Node: node, Project: project, Deployment: c.ID, Reason: reason})
		}
	}
	t.noteMoveHealth(project, *p.Restore, reason)
}

// abandonRepairs withdraws a node's matching repair orders, and reports whether there were any.
func (t *tx) abandonRepairs(node, reason string, match func(*Repair) bool) (found bool) {
	for _, r := range collect(t.state().PendingRepairs(node)) {
		if match(r) {
			c := *r
			c.State, c.FinishedAt, c.Message, found = StepAbandoned, t.now, reason, true
			put(t, tableRepairs, &c, &c.Indexes)
		}
	}
	return found
}

// eraseMoveSnapshots deletes the snapshots that a move has created, except those to keep and those that have data which was lost since.
func (t *tx) eraseMoveSnapshots(project string, r Restore, keep func(*VolumeSnapshot) bool) {
	for _, v := range t.state().VolumeSnapshots(project) {
		if v.Trigger == SnapshotMove && v.Number >= r.Move.First && !keep(v) && len(v.Shrunk) == 0 && !t.state().isSource(v) {
			erase(t, tableVolumeSnapshots, v)
		}
	}
}

// failMovesOn fails the moves that need a node that is no longer ready. Once the final snapshot is complete, the target may
// be able to finish without the source.
func (t *tx) failMovesOn(node, why string) {
	for _, p := range collect(t.state().Projects("")) {
		if r := p.Restore; r.Moving() && (r.Node == node || r.From == node && r.Phase != RestoreWriting) {
			t.failMove(p.Name, "node "+node+" "+why)
		}
	}
}
