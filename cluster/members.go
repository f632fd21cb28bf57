package cluster

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

const (
	// maxVoters is the maximum number of voters. Each write waits for a majority of them.
	maxVoters = fsm.MaxVoters
	// caughtUp is how many entries a node may be behind and still become a voter.
	caughtUp = 100
)

// DesiredMember is a node that should be a member, whether or not it is in the Raft configuration yet.
type DesiredMember struct {
	ID, Addr string
	Leaving  bool // keep the node as a non-voter: it is about to be removed, or its state has diverged
}

// ManageMembers reconciles the Raft configuration with the result of desired, one change at a time, until ctx is done.
// Run it on the leader. Each pass decides from the current state alone, so a new leader simply continues. ManageMembers
// calls desired whenever the channel returned by changed is closed, and starts a pass if the result has changed. It
// also starts a pass periodically, because nodes fail and recover on their own.
func (c *Cluster) ManageMembers(ctx context.Context, desired func() []DesiredMember, changed func() <-chan struct{}) {
	reported := ""
	for ctx.Err() == nil {
		s := c.survey(ctx, desired())
		step := nextStep(s)
		err := c.take(ctx, step)
		if err == nil && step.kind != stepNone {
			c.log.Info("cluster membership changed", "step", step.kind, "member", step.member.ID)
			reported = ""
			// Do not start the next pass right after a leadership transfer. Otherwise every pass would repeat the
			// transfer until ctx is canceled.
			if step.kind != stepTransfer {
				continue
			}
		}
		if text := step.String(); (err != nil || step.reason != "") && text != reported && ctx.Err() == nil {
			reported = text // log a repeated reason only once
			c.log.Warn("a change to the cluster's membership is blocked", "step", step.kind, "member", step.member.ID, "why", step.reason, "err", err)
		}
		c.idle(ctx, changed, func() bool { return !slices.Equal(desired(), s.desired) })
	}
}

// idle waits for at most Timing.Try, and returns early if the callback news reports a relevant state change. It ignores
// other changes because most of them do not affect the membership, and a pass may send requests to other nodes.
func (c *Cluster) idle(ctx context.Context, changed func() <-chan struct{}, news func() bool) {
	timer := time.NewTimer(c.cfg.Timing.Try)
	defer timer.Stop()
	for {
		wake := changed()
		if news() {
			return
		}
		select {
		case <-wake:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// survey holds the information from which the next membership change is chosen.
type survey struct {
	self    string
	members []Member
	desired []DesiredMember
	silent  map[string]time.Duration // how long each other member has been unreachable
	lost    time.Duration            // how long a voter may be unreachable before it is replaced
	// behind is the number of entries that each non-voter lags, by ID. Nodes that did not respond are absent.
	behind map[string]uint64
}

type stepKind string

const (
	stepNone     stepKind = "none"
	stepAdd      stepKind = "add"
	stepPromote  stepKind = "promote"
	stepDemote   stepKind = "demote"
	stepRemove   stepKind = "remove"
	stepTransfer stepKind = "transfer"
)

// step is one membership change. If the change is blocked, reason says why.
type step struct {
	kind   stepKind
	member Member
	reason string
}

// String formats the step for logging.
func (s step) String() string { return string(s.kind) + " " + s.member.ID + " " + s.reason }

// nextStep returns the next membership change. It is a pure function. It prefers changes that make the group safer: it
// adds voters before it removes any.
func nextStep(s survey) step {
	for _, choose := range []func(survey) (step, bool){promoteStep, addStep, replaceStep, leaveStep, removeStep, pendingDemotionStep} {
		if st, ok := choose(s); ok {
			return st
		}
	}
	return step{kind: stepNone}
}

// addStep adds a desired, reachable node as a non-voter. If the node were added as a voter, it would count towards the
// quorum before it could vote.
func addStep(s survey) (step, bool) {
	for _, d := range s.desired {
		_, answers := s.behind[d.ID]
		if answers && !slices.ContainsFunc(s.members, func(m Member) bool { return m.ID == d.ID }) {
			return step{kind: stepAdd, member: Member{ID: d.ID, Addr: d.Addr}}, true
		}
	}
	return step{}, false
}

func promoteStep(s survey) (step, bool) {
	if m, ok := s.successor(); ok && len(s.voters()) < maxVoters {
		return step{kind: stepPromote, member: m}, true
	}
	return step{}, false
}

// replaceStep demotes a voter that has been unreachable for a long time, if all voter slots are taken and a non-voter
// is ready to replace it. The demoted node remains a member and is promoted again when a slot is free.
func replaceStep(s survey) (step, bool) {
	if _, ok := s.successor(); !ok {
		return step{}, false
	}
	for _, m := range s.voters() {
		if s.silent[m.ID] >= s.lost && s.keepsQuorumWithout(m.ID) {
			return step{kind: stepDemote, member: m}, true
		}
	}
	return step{}, false
}

// successor returns the most up-to-date desired non-voter, if one has caught up enough to vote.
func (s survey) successor() (Member, bool) {
	var able []Member
	for _, m := range s.members {
		behind, answers := s.behind[m.ID]
		if !m.Voter && answers && behind <= caughtUp && s.silent[m.ID] == 0 && s.wants(m.ID) && !s.leaves(m.ID) {
			able = append(able, m)
		}
	}
	if len(able) == 0 {
		return Member{}, false
	}
	return slices.MinFunc(able, func(a, b Member) int {
		return cmp.Or(cmp.Compare(s.behind[a.ID], s.behind[b.ID]), cmp.Compare(a.ID, b.ID))
	}), true
}

func (s survey) wants(id string) bool {
	return slices.ContainsFunc(s.desired, func(d DesiredMember) bool { return d.ID == id })
}

func (s survey) leaves(id string) bool {
	return slices.ContainsFunc(s.desired, func(d DesiredMember) bool { return d.ID == id && d.Leaving })
}

// leaveStep demotes a leaving member while it is still reachable. The demotion cannot wait: in a group of two voters,
// the remaining voter could neither commit it alone nor win an election without the leaving member's vote.
func leaveStep(s survey) (step, bool) {
	for _, m := range s.voters() {
		switch {
		case !s.leaves(m.ID) || !s.keepsQuorumWithout(m.ID):
		case m.ID == s.self:
			return step{kind: stepTransfer, member: m}, true
		default:
			return step{kind: stepDemote, member: m}, true
		}
	}
	return step{}, false
}

// removeStep removes a member that is no longer desired. An empty list of desired members never removes anything.
func removeStep(s survey) (step, bool) {
	if len(s.desired) == 0 {
		return step{}, false
	}
	for _, m := range s.members {
		switch {
		case s.wants(m.ID):
		case !s.keepsQuorumWithout(m.ID):
			return step{kind: stepNone, member: m, reason: "the cluster would lose quorum"}, true
		case m.ID == s.self:
			return step{kind: stepTransfer, member: m}, true
		default:
			return step{kind: stepRemove, member: m}, true
		}
	}
	return step{}, false
}

// pendingDemotionStep reports why a leaving member is still a voter. The member's removal cannot finish until it is demoted, and a
// user is waiting for that removal.
func pendingDemotionStep(s survey) (step, bool) {
	for _, m := range s.voters() {
		if s.leaves(m.ID) { // leaveStep did not demote this member, so the demotion must be blocked
			return step{kind: stepNone, member: m, reason: "cannot demote this voter: the cluster would lose quorum"}, true
		}
	}
	return step{}, false
}

func (s survey) voters() []Member {
	return slices.DeleteFunc(slices.Clone(s.members), func(m Member) bool { return !m.Voter })
}

// keepsQuorumWithout reports whether the reachable voters still form a quorum without the given member.
func (s survey) keepsQuorumWithout(id string) bool {
	left, answer := 0, 0
	for _, m := range s.voters() {
		if m.ID == id {
			continue
		}
		left++
		if s.silent[m.ID] == 0 {
			answer++
		}
	}
	isVoter := slices.ContainsFunc(s.members, func(m Member) bool { return m.ID == id && m.Voter })
	return !isVoter || answer > left/2
}

func (c *Cluster) survey(ctx context.Context, desired []DesiredMember) survey {
	s := survey{
		self: c.cfg.NodeID, members: c.Members(), desired: desired,
		silent: c.failureDurations(), lost: c.cfg.Timing.Lost, behind: map[string]uint64{},
	}
	// An unreachable node must not become a member, because adding it could cost a single-node cluster its quorum.
	for id, status := range c.Statuses(ctx, s.candidates()) {
		if status != nil {
			s.behind[id] = max(c.cfg.Machine.Applied(), status.Applied) - status.Applied
		}
	}
	return s
}

// candidates returns the nodes whose lag matters: those that are not members yet and, if a vote is or may become free, the
// reachable non-voters.
func (s survey) candidates() (out []Member) {
	voters, votes := s.voters(), map[string]bool{}
	for _, m := range s.members {
		votes[m.ID] = m.Voter
	}
	vacancy := len(voters) < maxVoters || slices.ContainsFunc(voters, func(m Member) bool { return s.silent[m.ID] >= s.lost })
	for _, d := range s.desired {
		if voter, member := votes[d.ID]; d.ID != s.self && (!member || !voter && vacancy && s.silent[d.ID] == 0) {
			out = append(out, Member{ID: d.ID, Addr: d.Addr})
		}
	}
	return out
}

// take performs a membership change and waits until it is committed. It then commits a barrier entry, because Raft
// refuses to take a snapshot while the last log entry is a configuration change.
func (c *Cluster) take(ctx context.Context, s step) error {
	if s.kind == stepNone {
		return nil
	}
	if err := fault.Point("cluster.members.before"); err != nil {
		return err
	}
	var f raft.Future
	id, addr := raft.ServerID(s.member.ID), serverAddress(s.member.ID, s.member.Addr)
	defer c.unpace(ctx, id)()
	switch s.kind {
	case stepTransfer:
		return c.TransferLeadership(ctx)
	case stepRemove:
		f = c.raft.RemoveServer(id, 0, c.cfg.Timing.Try)
	case stepDemote:
		f = c.raft.DemoteVoter(id, 0, c.cfg.Timing.Try)
	case stepPromote:
		f = c.raft.AddVoter(id, addr, 0, c.cfg.Timing.Try)
	default:
		f = c.raft.AddNonvoter(id, addr, 0, c.cfg.Timing.Try)
	}
	err := c.await(ctx, f)
	if err == nil {
		err = c.await(ctx, c.raft.Barrier(c.cfg.Timing.Try))
	}
	if err == nil {
		err = fault.Point("cluster.members.after")
	}
	return wrap("change the cluster membership", err)
}

// voters returns the number of reachable voters, including this node, and the total. It is meaningful only on the
// leader.
func (c *Cluster) voters() (reachable, all int) {
	silent := c.failureDurations()
	for _, m := range c.Members() {
		if m.Voter {
			all++
			if silent[m.ID] == 0 {
				reachable++
			}
		}
	}
	return reachable, all
}

// CheckRemoval checks whether a member can be removed. It returns a QuorumLoss error if the remaining reachable voters
// would not form a quorum. It can be called on any node; followers ask the leader, which alone knows who is reachable.
// It returns nil for a non-member, such as a node that has joined but never started.
func (c *Cluster) CheckRemoval(id string) error {
	for until := time.Now().Add(3 * c.cfg.Timing.Try); ; { // a voter that has only stalled responds again in this time
		err := c.checkRemoval(id)
		if errs.CodeOf(err) != errs.QuorumLoss || time.Now().After(until) || backoff.For(c.life.ctx, maxRetryIn) != nil {
			return err
		}
	}
}

func (c *Cluster) checkRemoval(id string) error {
	if !slices.ContainsFunc(c.Members(), func(m Member) bool { return m.ID == id }) {
		return nil
	}
	if !c.IsLeader() {
		return c.requestRemovalCheck(id)
	}
	s := survey{self: c.cfg.NodeID, members: c.Members(), silent: c.failureDurations()}
	if s.keepsQuorumWithout(id) {
		return nil
	}
	return errs.New(errs.QuorumLoss, "removing node %s would make the cluster lose quorum", id).WithField("id").
		WithHint("restart the unreachable nodes or add a node first; see `kontiki peers`")
}

func (c *Cluster) requestRemovalCheck(id string) error {
	leader, _, _ := c.view.current()
	if leader.ID == "" {
		return c.noLeader()
	}
	ctx, cancel := context.WithTimeout(c.life.ctx, c.cfg.Timing.Try)
	defer cancel()
	return c.queryPeer(ctx, leader, pathRemoval+"?id="+url.QueryEscape(id), nil)
}
