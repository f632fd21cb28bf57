package fsm

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"kontiki/errs"
)

// A replicated service is one workload with an instance on the node of each member. Only the primary's volume is in
// Project.Volumes, so snapshots, backups and restores see one ordinary volume. The other volumes belong to the group, and are set
// aside when they leave it. The node that is about to start a container on the recorded volume creates or dissolves the group
// if the container's mode requires that.

// MaxSwitchoverLag is the lag, in bytes, up to which a standby has caught up. Writes pause until a new primary has replayed it.
const MaxSwitchoverLag = 16 << 20

// GroupOf returns the group of a replicated workload, or nil.
func (s *State) GroupOf(w *Deployment) *DatabaseGroup {
	if !w.Replicated() {
		return nil
	}
	if g := s.DatabaseGroup(w.Project, w.Service); g != nil && w.mounts(g.Volume) {
		return g
	}
	return nil
}

// GroupOfVolume returns the group that replicates a volume, or nil.
func (s *State) GroupOfVolume(project, volume string) *DatabaseGroup {
	for g := range s.DatabaseGroupsOf(project) {
		if g.Volume == volume {
			return g
		}
	}
	return nil
}

// ConflictingGroup returns a group that must be dissolved before a container of w starts, or nil.
func (s *State) ConflictingGroup(w *Deployment) *DatabaseGroup {
	for g := range s.DatabaseGroupsOf(w.Project) {
		if (!w.Replicated() || w.Service != g.Service || !w.mounts(g.Volume)) && (w.mounts(g.Volume) || w.Replicated() && w.Service == g.Service) {
			return g
		}
	}
	return nil
}

// PrimaryNode returns the node of the member that was chosen last.
func (g *DatabaseGroup) PrimaryNode() string { return g.Member(g.Primary).Node }

// primaryNodes returns the cluster member that has the current data of a workload that is or was replicated, if there is one.
func (s *State) primaryNodes(w *Deployment) (nodes []string) {
	for _, r := range s.Volumes(s.Project(w.Project)) {
		if w.mounts(r.Name) && s.Node(r.Node) != nil {
			nodes = with(nodes, r.Node)
		}
	}
	return nodes
}

// IsStandbyVolume reports whether a node's current data of a volume belongs to a member other than the primary.
func (s *State) IsStandbyVolume(project, volume, node string) bool {
	g := s.GroupOfVolume(project, volume)
	return g != nil && g.MemberOn(node) != nil && g.PrimaryNode() != node
}

// GroupWorkloads returns the group's active workload, and the one that is being deployed for its service. Either may be nil.
// next need not be replicated.
func (s *State) GroupWorkloads(g *DatabaseGroup) (active, next *Deployment) {
	if w := s.Workload(s.ActiveOf(s.Project(g.Project)), g.Service); w != nil && s.GroupOf(w) != nil {
		active = w
	}
	for w := range s.DeploymentsIn(StatusRunning) {
		if w.Project == g.Project && w.Service == g.Service && !w.Preview && !w.Stopped {
			next = w
		}
	}
	return active, next
}

// MemberWorkload returns the workload whose container runs the member of d's group on a node, or nil; see MemberContainer.
func (s *State) MemberWorkload(d *Deployment, node string) (w *Deployment) {
	if g := s.GroupOf(d); g != nil {
		w, _ = s.MemberContainer(g, node)
	}
	return w
}

// MemberContainer returns the workload whose container runs the group's member on a node, and the container's address. During an
// update, that is the new workload as soon as it has an address there, and after a failed one until the node has reverted it.
// w is nil if there is no container.
func (s *State) MemberContainer(g *DatabaseGroup, node string) (w *Deployment, addr netip.Addr) {
	pool, ok := s.NetworkPool()
	n := s.Network().Nodes[node]
	if !ok || n == nil {
		return nil, addr
	}
	for _, e := range n.Endpoints {
		d := s.Deployment(e.Deployment)
		if d == nil || e.OneOff != "" || d.Project != g.Project || d.Service != g.Service || !d.Replicated() || d.Status.InVain() && !s.awaitsRevert(g, d, node) {
			continue
		}
		if w == nil || d.CreateIndex > w.CreateIndex {
			w, addr = d, pool.Addr(e.Offset)
		}
	}
	return w, addr
}

// UpdatesInTurn reports whether w is replacing the containers of a live group's members, which its nodes should do one at a time.
func (s *State) UpdatesInTurn(w *Deployment) bool {
	live := s.ActiveFor(w)
	return s.GroupOf(w) != nil && w.Status == StatusRunning && w.Phase == PhaseCopyingFiles && live != nil && live.Live() && live.Replicated()
}

// UpdateOrder returns the nodes that have yet to replace their member's container with that of w, one at a time and the primary's
// last. It returns nil if they need not take turns, and while the database is not serving.
func (s *State) UpdateOrder(w *Deployment) []string {
	g, live := s.GroupOf(w), s.ActiveFor(w)
	if !s.UpdatesInTurn(w) || g.Routed() == nil || !live.Health.Status.Serving() {
		return nil
	}
	rank := func(node string) int {
		switch {
		case node == g.PrimaryNode():
			return 2
		case slices.ContainsFunc(live.Instances, func(i Instance) bool { return i.Node == node && i.Status == HealthHealthy }):
			return 1
		}
		return 0
	}
	pending := slices.DeleteFunc(slices.Clone(w.Targets), func(node string) bool {
		step := w.Step(PhaseCopyingFiles, node)
		return step != nil && step.State == StepDone
	})
	slices.SortStableFunc(pending, func(a, b string) int { return rank(a) - rank(b) })
	return pending
}

// targetMembers makes a replicated workload that is starting run on its group's eligible members. The others get their container
// once it is live, so that neither a copy nor a member that is down delays the deployment. Without a group, it starts on one node.
func (t *tx) targetMembers(d *Deployment) {
	g := t.state().GroupOf(d)
	if g == nil {
		return
	}
	var nodes []string
	for _, m := range t.state().reachableCopies(g) { // the standbys replace a primary without data
		nodes = with(nodes, m.Node)
	}
	if live := t.state().ActiveFor(d); len(nodes) == DatabaseGroupSize && live != nil && live.Live() {
		failing := slices.DeleteFunc(slices.Clone(live.Instances), func(i Instance) bool { return i.Status.Serving() })
		if len(failing) == 1 && failing[0].Node != g.PrimaryNode() && failing[0].Since != 0 && t.now-failing[0].Since >= failingStandbyAge {
			nodes = without(nodes, failing[0].Node)
		}
	}
	if len(nodes) > 0 {
		d.Targets = nodes
	}
}

// failingStandbyAge is how long a standby must have been failing for an update to skip it, like one on an unreachable node.
const failingStandbyAge Time = 60_000

// checkMemberPlacement is CheckVolumePlacement for the workloads that are, or were, replicated. decided is false if the usual
// rules apply.
func (s *State) checkMemberPlacement(d *Deployment, node string) (decided bool, err error) {
	if g := s.GroupOf(d); g != nil {
		if g.MemberOn(node) == nil {
			err = errs.New(errs.Conflict, "node %s has no member of %s", node, d.DisplayName()).WithHint("list the members: kontiki db members %s %s", d.Project, d.Service)
		}
		return true, err
	}
	holder := ""
	if g := s.ConflictingGroup(d); g != nil && d.mounts(g.Volume) {
		holder = g.PrimaryNode()
	} else if nodes := s.RecordedNodes(d); d.Replicated() && len(nodes) == 1 {
		holder = nodes[0]
	}
	if holder == "" || holder == node {
		return false, nil
	}
	return true, errs.New(errs.Conflict, "the current data of %s is on node %s, not on node %s", d.DisplayName(), holder, node).WithHint("deploy again")
}

// DatabaseDissolve ends the replication of the volume that a workload is about to mount on the primary's node. The volume then is an
// ordinary one.
type DatabaseDissolve struct {
	Deployment string `cbor:"deployment"`
	Node       string `cbor:"node"`
}

// Kind implements Body.
func (DatabaseDissolve) Kind() Kind { return "database.dissolve" }

func init() {
	registerAt(Level9, true, applyDatabaseDissolve, func(b DatabaseDissolve) string { return b.Deployment })
}

func applyDatabaseDissolve(t *tx, _ Command, b DatabaseDissolve) (any, error) {
	s := t.state()
	d := s.Deployment(b.Deployment)
	if d == nil {
		return nil, notFound("deployment", b.Deployment)
	}
	g := s.ConflictingGroup(d)
	switch _, misplaced := s.checkMemberPlacement(d, b.Node); {
	case g == nil:
		return nil, nil
	case d.Status != StatusRunning && !d.Live():
		return nil, errs.New(errs.StaleReport, "deployment %s is %s", d.ID, d.Status)
	case misplaced != nil:
		return nil, misplaced
	case d.OneShot || !d.Spec.Exclusive():
		return nil, errs.New(errs.Conflict, "%s cannot share volume %q with replicated service %s", d.DisplayName(), g.Volume, g.Service).
			WithHint("first remove x-kontiki.postgres in a deployment of its own")
	case s.checkVerified(g) != nil:
		return nil, s.checkVerified(g)
	case g.Routed() == nil && g.Phase != GroupAdopting:
		return nil, errs.New(errs.Conflict, "the replication of service %s cannot end while it has no primary", g.Service).
			WithHint("wait for the failover, and deploy again; check it with: kontiki db members %s %s", g.Project, g.Service)
	case !s.staying(g.PrimaryNode()) && (d.mounts(g.Volume) || s.hasStandby(g)):
		return nil, g.primaryLeaves()
	}
	t.dropGroup(g)
	return nil, nil
}

// primaryLeaves returns the error for ending a group whose primary's node is not staying. Only the primary's volume would remain current.
func (g *DatabaseGroup) primaryLeaves() *errs.Error {
	return errs.New(errs.Conflict, "the replication of service %s cannot end, because its primary's node %s is leaving or has left the cluster", g.Service, g.PrimaryNode()).
		WithHint("start the database if it is stopped, and try again when a standby has taken over: kontiki db members %s %s", g.Project, g.Service)
}

// checkRemovable returns an error unless the primary's volume, which alone remains current when the group ends, has all of its data. g may be nil.
func (s *State) checkRemovable(g *DatabaseGroup) *errs.Error {
	if g != nil && !g.Unverified && !s.staying(g.PrimaryNode()) && s.hasStandby(g) {
		return g.primaryLeaves()
	}
	return s.checkVerified(g)
}

// checkVerified refuses to end a group whose primary may have missed a failover. A promotion compares it with the WAL archive.
func (s *State) checkVerified(g *DatabaseGroup) *errs.Error {
	if g == nil || !g.Unverified || len(s.Copies(g)) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "the replication of service %s cannot end yet: its primary may lack commits, because the cluster was recovered", g.Service).
		WithHint("first continue with the remaining member: kontiki db promote %s %s --accept-loss", g.Project, g.Service)
}

// checkDroppedGroups refuses a deployment that no longer replicates a database whose data would remain only in stale volumes.
func (s *State) checkDroppedGroups(d *Deployment) *errs.Error {
	for g := range s.DatabaseGroupsOf(d.Project) {
		if w := s.Workload(d, g.Service); !d.Preview && (w == nil || s.GroupOf(w) == nil) && s.checkRemovable(g) != nil {
			return s.checkRemovable(g)
		}
	}
	return nil
}

// checkStoppedDissolution refuses a workload that ends a stopped database's replication, if only standbys may have the data.
func (s *State) checkStoppedDissolution(w *Deployment) *errs.Error {
	g := s.ConflictingGroup(w)
	if err := s.checkVerified(g); err != nil {
		return err
	}
	if g == nil || !s.hasStandby(g) || g.Routed() != nil && s.isReady(g.PrimaryNode()) && slices.Contains(s.Copies(g), *g.Routed()) {
		return nil
	}
	return errs.New(errs.Conflict, "the replication of service %s cannot end while its primary on node %s is unavailable", g.Service, g.PrimaryNode()).
		WithHint("start the database, so that a standby takes over, and try again: kontiki start %s %s", g.Project, g.Service)
}

// dissolveGroups dissolves the groups of volumes whose data is about to be replaced or deleted.
func (t *tx) dissolveGroups(project string, volumes ...string) {
	for _, g := range collect(t.state().DatabaseGroupsOf(project)) {
		if slices.Contains(volumes, g.Volume) {
			t.dropGroup(g)
		}
	}
}

// dissolveUnusedGroups dissolves the groups of a project's services that are no longer replicated.
func (t *tx) dissolveUnusedGroups(project string) {
	for _, g := range collect(t.state().DatabaseGroupsOf(project)) {
		if active, next := t.state().GroupWorkloads(g); active == nil && (next == nil || !next.Replicated()) {
			t.dropGroup(g)
		}
	}
}

// Copies returns the eligible members whose node is in the cluster, and has not lost the volume.
func (s *State) Copies(g *DatabaseGroup) []DatabaseMember {
	p := cmp.Or(s.Project(g.Project), &Project{})
	return slices.DeleteFunc(slices.Clone(g.Members), func(m DatabaseMember) bool {
		i := p.volume(g.Volume, m.Node)
		return m.State != MemberEligible || s.Node(m.Node) == nil || i >= 0 && p.Volumes[i].Missing != ""
	})
}

// reachableCopies returns those of Copies that can get a container.
func (s *State) reachableCopies(g *DatabaseGroup) []DatabaseMember {
	return slices.DeleteFunc(s.Copies(g), func(m DatabaseMember) bool { return !s.isReady(m.Node) && !g.Holds(s.Node(m.Node)) })
}

// Holds reports whether a node is leaving, and still runs a member of the group. g and n may be nil.
func (g *DatabaseGroup) Holds(n *Node) bool {
	return g != nil && n != nil && n.State == NodeLeaving && g.MemberOn(n.ID) != nil
}

// checkLastMember refuses to remove the last ready node that has a group's data. A leaving node is no safe place for that data,
// because it is removed as soon as it is unreachable.
func (s *State) checkLastMember(node string) error {
	for g := range s.DatabaseGroups() {
		ready := slices.DeleteFunc(s.Copies(g), func(m DatabaseMember) bool { return !s.isReady(m.Node) })
		if len(ready) == 1 && ready[0].Node == node {
			return errs.New(errs.Conflict, "cannot remove %q: it has the last available copy of database %s", node, g.Key()).
				WithHint("run the database until a member on another node is eligible, which may require more nodes (see kontiki db members %s %s); or turn replication off and move the volume", g.Project, g.Service)
		}
	}
	return nil
}

// hasStandby reports whether a standby in the cluster has the group's data. A leaving node stays while its member is needed.
func (s *State) hasStandby(g *DatabaseGroup) bool {
	return slices.ContainsFunc(s.Copies(g), func(m DatabaseMember) bool { return m.Name != g.Primary })
}

// LastCopyHint says what to do if no member of a database is left. node is its primary's.
func LastCopyHint(project, node string) string {
	return fmt.Sprintf("start a node that has its data. If all such nodes are permanently lost, remove them (kontiki peers remove %s), and run the restore command that kontiki volume list %s prints", node, project)
}

// stranded reports whether the primary's node has left the cluster, and no standby can take over.
func (s *State) stranded(g *DatabaseGroup) bool {
	return s.Node(g.PrimaryNode()) == nil && !s.hasStandby(g)
}

// orphanGroups dissolves the groups that have no member in the cluster, and marks the volumes of stranded groups as missing. Those
// remain, because a joining member may have a usable copy.
func (t *tx) orphanGroups() {
	for _, g := range collect(t.state().DatabaseGroups()) {
		if !slices.ContainsFunc(g.Members, func(m DatabaseMember) bool { return t.state().Node(m.Node) != nil }) {
			t.dropGroup(g)
		} else if t.state().stranded(g) {
			t.orphanVolumes(t.state().Project(g.Project), g.PrimaryNode())
		}
	}
}

// checkNoStandby returns an error if a standby may have the data of a missing volume, which the caller would replace.
func (s *State) checkNoStandby(project string, missing []VolumeRecord) error {
	for _, r := range missing {
		if g := s.GroupOfVolume(project, r.Name); g != nil && s.hasStandby(g) {
			return errs.New(errs.Conflict, "volume %q is replicated, and a standby has its data", r.Name).
				WithHint("start the database and its standbys' nodes, and wait for the failover. Only if the other members are permanently lost, continue with the last "+
					"standby's data: kontiki db promote %s %s --accept-loss. If the standbys' volumes are lost too, try again once their containers have started", project, g.Service)
		}
	}
	return nil
}

// checkNotReplicated returns an error if one of the volumes cannot change its node, because it is replicated.
func (s *State) checkNotReplicated(project string, volumes []string) error {
	for _, name := range volumes {
		if g := s.GroupOfVolume(project, name); g != nil {
			return errs.New(errs.Conflict, "volume %q cannot move to another node, because service %s replicates it", name, g.Service).
				WithHint("move the primary with `kontiki db switchover %s %s`, or a member with `kontiki node drain`", project, g.Service)
		}
	}
	return nil
}

// assignVolumes updates the volumes and containers of the members that leave or join a group, which is about to change from old to g.
// It may raise the generation of a new member.
func (t *tx) assignVolumes(old, g *DatabaseGroup) {
	if old == nil {
		return
	}
	for _, m := range old.Members {
		if g.Member(m.Name) == nil {
			t.releaseMember(old, m, g.MemberOn(m.Node) == nil, "member "+m.Name+" of service "+g.Service+" was replaced")
		}
	}
	for i := range g.Members {
		if m := &g.Members[i]; old.Member(m.Name) == nil {
			t.prepareMember(g, m, old.MemberOn(m.Node) != nil)
		}
	}
}

// followGroup updates what depends on the primary of a group that has changed from old to g.
func (t *tx) followGroup(old, g *DatabaseGroup) {
	if old == nil {
		return
	}
	if from, to := old.PrimaryNode(), g.PrimaryNode(); from != to {
		t.followPrimary(g, from, to)
	}
	if s := t.state(); s.stranded(g) && !s.stranded(old) {
		t.orphanVolumes(s.Project(g.Project), g.PrimaryNode())
	}
	if w, _ := t.state().GroupWorkloads(g); w != nil { // the leader plans placement and health when a workload changes
		c := w.clone()
		if g.Routed() != nil && old.Routed() == nil {
			t.event(c, g.PrimaryNode(), eventReason, strings.TrimSuffix("the primary is on node "+g.PrimaryNode()+": "+g.Reason, ": "))
		}
		put(t, tableDeployments, c, &c.Indexes)
	}
}

// prepareMember assigns an empty volume to a new member. replaced is set if the previous member on its node has just left.
func (t *tx) prepareMember(g *DatabaseGroup, m *DatabaseMember, replaced bool) {
	if !replaced {
		t.claimVolumes(g.Project, []string{g.Volume}, m.Node)
	}
	p := t.state().Project(g.Project)
	if current := p.VolumeGeneration(g.Volume, m.Node); replaced {
		m.Generation = max(m.Generation, current)
	} else {
		m.Generation = max(m.Generation, t.nextGeneration(p, g.Volume, m.Node))
	}
	t.putGeneration(g.Project, VolumeGeneration{Name: g.Volume, Node: m.Node, Generation: m.Generation})
	if w, _ := t.state().GroupWorkloads(g); w != nil && w.Live() {
		t.orderOnce(&Repair{Kind: RepairPlace, Node: m.Node, Project: g.Project, Deployment: w.ID, Reason: "member " + m.Name + " joins the database"})
	}
}

// releaseMember sets aside the volume of a standby that leaves its group, and stops its container if retire is set.
func (t *tx) releaseMember(g *DatabaseGroup, m DatabaseMember, retire bool, reason string) {
	t.editVolumes(g.Project, func(p *Project) { p.record(g.Volume, m.Node) })
	if m.State == MemberDiscarded && m.Reason != "" { // it may be the only copy of some commits
		reason += "; " + m.Reason
	}
	t.setAside(g.Project, g.Volume, m.Node, reason)
	for _, w := range collect(t.state().WorkloadsOf(g.Project)) {
		if w.Service != g.Service || !w.Replicated() || w.Status != StatusActive {
			continue
		}
		placing := t.abandonRepairs(m.Node, reason, func(r *Repair) bool {
			return r.Deployment == w.ID && (r.Kind == RepairPlace || r.Kind == RepairRestart)
		})
		if !retire {
			continue
		}
		if placing || w.Serves(m.Node) {
			t.orderOnce(&Repair{Kind: RepairRetire, Node: m.Node, Project: w.Project, Deployment: w.ID, Reason: reason})
		}
		c := w.clone()
		c.Instances, c.Targets = withoutInstance(c.Instances, m.Node), with(without(c.Targets, m.Node), g.PrimaryNode())
		put(t, tableDeployments, c, &c.Indexes)
	}
}

// followPrimary moves the record of a group's volume, and its snapshots, to the new primary.
func (t *tx) followPrimary(g *DatabaseGroup, from, to string) {
	t.editVolumes(g.Project, func(p *Project) {
		if i := p.volume(g.Volume, from); i >= 0 {
			old := p.Volumes[i]
			p.Volumes = slices.Delete(p.Volumes, i, i+1)
			*p.record(g.Volume, to) = VolumeRecord{Name: g.Volume, Node: to, Path: old.Path, Epoch: old.Epoch + 1, Base: old.Base, Shared: old.Shared,
				SharedBy: old.SharedBy, RestoredAt: old.RestoredAt, IncompleteReplay: old.IncompleteReplay}
		}
	})
	t.reassignSnapshots(reassignment{Project: g.Project, Volumes: []string{g.Volume}, From: from, To: to, Snapshot: math.MaxUint64})
	if p := t.state().Project(g.Project); t.state().ReplacesVolume(g) {
		r := *p.Restore
		r.Phase, r.Error = RestoreFailed, "the primary of service "+g.Service+" moved to node "+to+"; try again"
		t.endRestore(Command{Actor: NodeActor(to)}, p.Name, r)
	}
}

// followDissolution leaves only the primary of a group that has been dropped.
func (t *tx) followDissolution(g *DatabaseGroup) {
	for _, m := range g.Members {
		if m.Name != g.Primary {
			t.releaseMember(g, m, true, "a standby of service "+g.Service+", whose replication ended")
		}
	}
	if node := g.PrimaryNode(); !t.state().staying(node) {
		t.orphanVolumes(t.state().Project(g.Project), node)
	}
}

// checkPostgresNodes refuses a workload that turns replication on in a cluster that is too small. A service that is already
// replicated can still be deployed and rolled back.
func (s *State) checkPostgresNodes(d *Deployment) *errs.Error {
	if live := s.ActiveFor(d); !d.Replicated() || live != nil && live.Replicated() {
		return nil
	}
	return s.CheckReplicationNodes(d)
}

// checkMembersCanStart refuses to start a stopped database whose only member would wait for a second one until the deadline.
func (s *State) checkMembersCanStart(d *Deployment) *errs.Error {
	g, live := s.GroupOf(d), s.ActiveFor(d)
	if g == nil || !g.Synchronous || d.Stopped || live == nil || !live.Stopped || len(s.reachableCopies(g)) != 1 {
		return nil
	}
	return errs.New(errs.Conflict, "%s cannot start: it requires two eligible members, and only the one on node %s is available", d.DisplayName(), s.reachableCopies(g)[0].Node).
		WithHint("start the node of another eligible member. If there is none, run `kontiki db promote %s %s --accept-loss`, and start the database again", g.Project, g.Service)
}

// PlanStoppedPromotion returns the command that lets a stopped database start with its last member, or why that is refused.
func (s *State) PlanStoppedPromotion(g *DatabaseGroup) (DatabaseAcceptLoss, error) {
	switch copies := s.reachableCopies(g); {
	case len(copies) == 0:
		return DatabaseAcceptLoss{}, errs.New(errs.Conflict, "no eligible member is available").WithHint("%s", LastCopyHint(g.Project, g.PrimaryNode()))
	case len(copies) > 1 || !g.Synchronous:
		return DatabaseAcceptLoss{}, errs.New(errs.Conflict, "the database has enough members to start without losing commits").
			WithHint("start it with `kontiki start %s %s`, which also detects lost volumes. If a member has its data but cannot run, repeat this command during the start", g.Project, g.Service)
	default:
		return DatabaseAcceptLoss{Group: g.Ref(), Member: copies[0].Name}, nil
	}
}

// checkPostgres is the last check of a supervised workload before it is placed.
func (s *State) checkPostgres(d *Deployment) *errs.Error {
	return cmp.Or(d.checkPostgresImage(), s.checkPostgresNodes(d), s.checkMembersCanStart(d))
}
