package failover

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// These times affect only how soon writes resume. Safety does not depend on them.
const (
	// ReportInterval is how often nodes should send orders and pass on reports. While a group is not serving, they
	// should do so every BusyInterval.
	ReportInterval = 500 * time.Millisecond
	BusyInterval   = 100 * time.Millisecond

	freshFor       = 2 * time.Second // a member whose last report is older does not respond
	failAfter      = 3 * time.Second
	isolatedAfter  = 8 * time.Second  // applies if the leader reaches the primary but the standbys do not
	promotionGrace = 10 * time.Second // without a report from a new primary, whose node is busy; longer after each attempt
	waitForBetter  = 2 * time.Second  // for the report of a member that would be a better primary
	waitForSecond  = 30 * time.Second // for an eligible standby, which would reveal that the last primary's disk has lost commits
	handoverLimit  = 45 * time.Second
	promotionLimit = 5 * time.Minute // without progress in the replay of WAL
	stableAfter    = 15 * time.Second
)

// Wishes are changes that the cluster asks for. They are carried out when it is safe, so repeat them until then.
type Wishes struct {
	// Leave lists the nodes that the primary should move away from.
	Leave []string
	// Reason explains a switchover away from the current primary's node. It must name that node.
	Reason string
	// Join lists the members to add or replace. A discarded member is replaced only if it is listed here.
	Join []Join
	// Absent lists the members that have not worked for so long that they are given up.
	Absent []string
	// CanWait is set if the switchover is not urgent.
	CanWait bool
	// Stay is set if a switchover would be refused, because a restore is replacing the primary's volume.
	Stay bool
}

// Join describes a new member, as fsm.DatabaseJoin does.
type Join struct {
	Replaces, Node string
	Generation     uint64
}

// Monitor holds a leader's view of one group. The zero value is ready to use, and a new leader starts with one.
// All times must come from one monotonic clock. A Monitor is not safe for concurrent use.
type Monitor struct {
	seen map[string]observation

	// The group's epoch and phase, and when this leader first saw them.
	ref   fsm.GroupRef
	phase fsm.GroupPhase
	since time.Time
}

type observation struct {
	Report
	at       time.Time
	advanced time.Time // when Segment last grew
}

// Observe records a report that was received from a node. It ignores one that is not from that node's member.
func (m *Monitor) Observe(g *fsm.DatabaseGroup, node string, r Report, now time.Time) {
	if member := g.MemberOn(node); member == nil || member.Name != r.Member || r.Group != g.ID {
		return
	}
	if m.seen == nil {
		m.seen = map[string]observation{}
	}
	last := m.seen[node]
	if r.Segment > last.Segment && last.Segment > 0 {
		last.advanced = now
	}
	m.seen[node] = observation{r.Bounded(), now, last.advanced}
}

// Report returns a member's report, if it has responded recently.
func (m *Monitor) Report(g *fsm.DatabaseGroup, member fsm.DatabaseMember, now time.Time) (Report, bool) {
	o := m.seen[member.Node]
	if o.Group != g.ID || o.Member != member.Name || now.Sub(o.at) > freshFor {
		return Report{}, false
	}
	return o.Report, true
}

// peer is a member with its recent report.
type peer struct {
	fsm.DatabaseMember
	responds bool
	report   Report // zero unless it is for the current epoch
}

// usable reports whether the member can take part in a promotion.
func (p peer) usable() bool {
	return p.responds && p.State == fsm.MemberEligible && p.report.Damaged == "" && p.report.Refused == ""
}

// view is the input of one decision.
type view struct {
	*fsm.DatabaseGroup
	primary  peer
	standbys []peer
	elapsed  time.Duration // in the current phase
	unheard  time.Duration // the part of elapsed since the primary's last report
	stalled  time.Duration // the part of elapsed since the primary began to replay another segment
	wishes   Wishes
}

func (m *Monitor) view(g *fsm.DatabaseGroup, w Wishes, now time.Time) view {
	if m.ref != g.Ref() || m.phase != g.Phase {
		m.ref, m.phase, m.since = g.Ref(), g.Phase, now
	}
	v := view{DatabaseGroup: g, elapsed: now.Sub(m.since), wishes: w}
	for _, member := range g.Members {
		r, ok := m.Report(g, member, now)
		p := peer{DatabaseMember: member, responds: ok}
		if r.Epoch == g.Epoch {
			p.report = r
		}
		if member.Name == g.Primary {
			v.primary, v.unheard = p, min(v.elapsed, now.Sub(m.seen[member.Node].at))
			v.stalled = min(v.elapsed, now.Sub(m.seen[member.Node].advanced))
		} else {
			v.standbys = append(v.standbys, p)
		}
	}
	return v
}

// Decide returns the command to propose next, or nil. Call it after each report and each change of the group. A
// command that is refused or lost needs no handling.
func (m *Monitor) Decide(g *fsm.DatabaseGroup, w Wishes, now time.Time) fsm.Body {
	v := m.view(g, w, now)
	if b := v.suspendLost(); b != nil {
		return b
	}
	switch g.Phase {
	case fsm.GroupAdopting:
		return v.adopt()
	case fsm.GroupFencing:
		return v.promote()
	}
	for _, step := range []func() fsm.Body{v.fence, v.advance, v.updateStandbys, v.protect, v.switchOver, v.join} {
		if b := step(); b != nil {
			return b
		}
	}
	return nil
}

func (v view) adopt() fsm.Body {
	if r := v.primary.report; r.Role == Primary && r.Ready && r.SystemID != 0 && r.Position.Timeline >= 1 && r.Position.Timeline <= math.MaxInt32 {
		return fsm.DatabaseAdopt{Group: v.Ref(), SystemID: r.SystemID, Platform: r.Platform, Timeline: r.Position.Timeline}
	}
	return nil
}

// suspendLost makes a standby without data ineligible while there is no primary to rebuild it from, so that it blocks neither a
// restore nor the promotion of the last copy. A standby with other damage stays eligible, because it may recover with every commit.
func (v view) suspendLost() fsm.Body {
	for _, p := range v.standbys {
		if !v.primary.usable() && p.State == fsm.MemberEligible && p.report.DataLost {
			return fsm.DatabaseSuspend{Group: v.Ref(), Member: p.Name, Reason: p.report.Damaged}
		}
	}
	return nil
}

// delay returns how long a phase lasts at least, after the given number of failures in a row.
func delay(failures int, first, limit time.Duration) time.Duration {
	if failures < 2 {
		return 0
	}
	return backoff.Exponential(first, failures-1, limit)
}

// failure returns why the primary must be replaced, or "".
func (v view) failure() string {
	// The standbys' silence began before the promotion, so it does not confirm that a new primary with a late report is gone.
	starting := v.Phase == fsm.GroupPromoting || v.Phase == fsm.GroupConfirming
	responds := v.primary.responds || starting && v.unheard < promotionGrace+delay(v.Attempts, 5*time.Second, 20*time.Second)
	r := v.primary.report
	switch {
	case v.Phase == fsm.GroupSwitching && (r.Deposed || v.streamsEnded()):
		return v.Reason
	case r.Deposed || r.Damaged != "" || r.Refused != "":
		return cmp.Or(r.Damaged, r.Refused, r.Error, "the primary stopped")
	case v.Phase == fsm.GroupSwitching && v.elapsed > handoverLimit:
		return "the primary did not stop in time"
	case v.Phase == fsm.GroupPromoting && responds:
		if v.stalled > promotionLimit {
			return "the promotion did not finish in time"
		}
		return ""
	}
	// The primary's node may only be restarting, so the standbys decide whether the primary is gone.
	limit, witnesses := failAfter, 0
	if responds {
		limit = isolatedAfter
	}
	for _, p := range v.standbys {
		if !p.usable() {
			continue
		}
		// The primary did not respond to standbys before it was promoted.
		if witnesses++; p.report.Silence < limit || v.Phase == fsm.GroupConfirming && v.elapsed < limit {
			return ""
		}
	}
	// With one standby, only a restart of the primary could help, and only if its server is hung.
	if witnesses == 0 || witnesses == 1 && r.Error == "" {
		return ""
	}
	if v.Phase == fsm.GroupSwitching && v.Reason != "" { // a primary that shuts down refuses the standbys' probes
		return v.Reason
	}
	return "the standbys cannot reach the primary"
}

// streamsEnded reports whether the usable standbys have stopped streaming. A primary that shuts down ends their streams after its last
// WAL, and may then still archive that, or wait for a standby that is down.
func (v view) streamsEnded() bool {
	return slices.ContainsFunc(v.standbys, peer.usable) &&
		!slices.ContainsFunc(v.standbys, func(p peer) bool { return p.usable() && (p.report.Role != Standby || p.report.Ready) })
}

func (v view) fence() fsm.Body {
	reason := v.failure()
	if reason == "" || !v.canPromote() {
		return nil
	}
	if v.Phase != fsm.GroupSwitching && v.elapsed < delay(v.Attempts, time.Second, 30*time.Second) {
		return nil
	}
	return fsm.DatabaseFence{Group: v.Ref(), Reason: reason, Avoid: v.Primary}
}

// canPromote reports whether the members that respond could complete a promotion.
func (v view) canPromote() bool {
	return v.primary.usable() || len(v.standbys) == 2 && v.standbys[0].usable() && v.standbys[1].usable()
}

func (v view) promote() fsm.Body {
	var reports []fsm.FenceReport
	var pending []peer
	peers := append([]peer{v.primary}, v.standbys...)
	for _, p := range peers {
		switch r := p.report; {
		case !p.usable() || r.Position.Timeline >= v.Epoch:
		case !r.Fenced:
			pending = append(pending, p)
		case r.Position.Compare(p.Position) >= 0:
			reports = append(reports, fsm.FenceReport{Member: p.Name, Epoch: r.Epoch, Position: r.Position})
		case p.Name != v.Primary:
			return fsm.DatabaseSuspend{Group: v.Ref(), Member: p.Name, Discard: true, Reason: "has lost WAL that it reported earlier"}
		}
	}
	candidates := slices.DeleteFunc(peers, func(p peer) bool { return v.CheckPromotion(p.Name, reports) != nil })
	if len(candidates) == 0 {
		return nil
	}
	replayed := func(p peer) int {
		if p.report.Unreplayed {
			return 0
		}
		return 1
	}
	best := slices.MaxFunc(candidates, func(a, b peer) int {
		return cmp.Or(cmp.Compare(v.merit(a), v.merit(b)), a.report.Position.Compare(b.report.Position), replayed(a)-replayed(b))
	})
	if len(reports) == 1 && v.Synchronous {
		// Prefer a second report. The last primary alone is useful only if a standby can then confirm it.
		if len(pending) > 0 && v.elapsed < 5*waitForBetter || v.Eligible() > 1 && v.elapsed < waitForBetter || v.elapsed < waitForSecond && v.awaitsStandby() {
			return nil
		}
	}
	if v.elapsed < waitForBetter && slices.ContainsFunc(pending, func(p peer) bool { return v.merit(p) > v.merit(best) }) {
		return nil
	}
	return fsm.DatabasePromote{Group: v.Ref(), Member: best.Name, Reports: reports}
}

// awaitsStandby reports whether writes cannot resume before an eligible standby reports, so that waiting for it costs nothing.
func (v view) awaitsStandby() bool {
	expected := func(p peer) bool { return p.State == fsm.MemberEligible && (!p.responds || p.usable()) }
	return len(v.standbys) > 0 && len(v.wishes.Join) == 0 && !slices.ContainsFunc(v.standbys, func(p peer) bool { return !expected(p) })
}

// merit ranks the members that could safely be promoted.
func (v view) merit(p peer) int {
	switch {
	case p.report.DiskFull:
		return 0
	case p.Name == v.Avoid:
		return 1
	case p.Name == v.Prefer:
		return 4
	case slices.Contains(v.wishes.Leave, p.Node):
		return 2
	}
	return 3
}

func (v view) advance() fsm.Body {
	r := v.primary.report
	if r.Role != Primary || r.Position.Timeline != v.Epoch {
		return nil
	}
	// The barrier may have been acknowledged by a member that is not yet eligible. Wait for one that is.
	confirmed := r.Ready && r.Barrier != 0 && slices.ContainsFunc(v.standbys, func(p peer) bool { return p.State == fsm.MemberEligible && p.report.Ready })
	stable := v.Routed() != nil && v.Attempts > 0 && r.Ready && v.elapsed > stableAfter && v.failure() == ""
	if v.Phase == fsm.GroupPromoting && (v.Synchronous || r.Ready) || v.Phase == fsm.GroupConfirming && confirmed || stable {
		return fsm.DatabaseAdvance{Group: v.Ref(), From: v.Phase}
	}
	return nil
}

// updateStandbys suspends, discards and admits standbys. It does so only while the primary is running.
func (v view) updateStandbys() fsm.Body {
	primary := v.primary.report
	if primary.Role != Primary || v.Phase == fsm.GroupPromoting || v.Phase == fsm.GroupSwitching {
		return nil
	}
	for i, p := range v.standbys {
		suspend := fsm.DatabaseSuspend{Group: v.Ref(), Member: p.Name, Discard: true}
		switch r := p.report; {
		case p.State == fsm.MemberDiscarded:
		case r.Damaged != "":
			suspend.Reason = r.Damaged
			return suspend
		case p.State == fsm.MemberEligible && r.Diverged && v.Synchronous && primary.Barrier == 0 && v.otherStandby(i).catchingUp() && v.elapsed < promotionLimit:
			// Until then, this member may have the only other copy of the last commits, and a rewind makes it unusable for a while.
		case p.State == fsm.MemberEligible && r.Diverged:
			// A standby is ahead of the last primary only if that has lost data. Keep the standby's volume then.
			if suspend.Discard, suspend.Ahead = v.Overtakes(r.Position); suspend.Ahead {
				suspend.Position = r.Position
			}
			suspend.Reason = fmt.Sprintf("diverged from the primary, at or before %s", r.Position)
			return suspend
		case p.State != fsm.MemberEligible && v.Synchronous && primary.Barrier != 0 && r.Ready && !r.Diverged && r.Position.Timeline == v.Epoch && r.Position.LSN >= primary.Barrier:
			return fsm.DatabaseAdmit{Group: v.Ref(), Member: p.Name, Position: r.Position, Barrier: primary.Barrier}
		}
	}
	return nil
}

// otherStandby returns the standby that is not at index i, or that one if the group has no other.
func (v view) otherStandby(i int) peer { return v.standbys[len(v.standbys)-1-i] }

// catchingUp reports whether a standby will get the primary's commits without a change to the group.
func (p peer) catchingUp() bool {
	return p.usable() && p.report.Role == Standby && !p.report.Diverged && !p.report.DiskFull && p.report.Silence < failAfter
}

func (p peer) caughtUp() bool { return p.report.Ready && p.report.Lag <= fsm.MaxSwitchoverLag }

func (v view) protect() fsm.Body {
	// Replacing a standby later would interrupt writes, so wait for that. The primary can leave only a protected group.
	joins := slices.ContainsFunc(v.wishes.Join, func(j Join) bool { return j.Replaces != v.Primary })
	if v.Phase != fsm.GroupUnprotected || v.Synchronous || len(v.Members) < fsm.DatabaseGroupSize || joins ||
		!slices.ContainsFunc(v.standbys, peer.caughtUp) {
		return nil
	}
	return fsm.DatabaseProtect{Group: v.Ref()}
}

func (v view) switchOver() fsm.Body {
	var reason string
	switch {
	case v.Phase != fsm.GroupServing || !v.primary.report.Ready || v.wishes.Stay:
		return nil
	case slices.Contains(v.wishes.Leave, v.primary.Node), slices.ContainsFunc(v.wishes.Join, func(j Join) bool { return j.Replaces == v.Primary }):
		reason = cmp.Or(v.wishes.Reason, "switchover to replace the member on node "+v.primary.Node)
	case v.primary.report.DiskFull:
		reason = "the primary's disk is almost full"
	default:
		return nil
	}
	// A switchover would restart a new member's copy, and writes depend on the primary's member until that is complete.
	if v.wishes.CanWait && !v.primary.report.DiskFull && slices.ContainsFunc(v.standbys, v.isCopying) {
		return nil
	}
	// The reason is the same if the last switchover has ended on this node again.
	if v.Reason == reason && v.elapsed < 30*time.Second {
		return nil
	}
	for _, p := range v.standbys {
		if p.usable() && p.caughtUp() && !p.report.DiskFull && !slices.Contains(v.wishes.Leave, p.Node) {
			return fsm.DatabaseSwitchover{Group: v.Ref(), To: p.Name, Reason: reason}
		}
	}
	return nil
}

// isCopying reports whether a new member is getting the primary's data, or is about to.
func (v view) isCopying(p peer) bool {
	r := p.report
	return p.State == fsm.MemberJoining && (p.responds || v.elapsed < stableAfter) && !r.DiskFull && r.Error+r.Refused+r.Damaged == "" && r.Silence < isolatedAfter
}

func (v view) join() fsm.Body {
	// In a synchronous group, a new member starts an epoch, which only ends if the primary can restart.
	if r := v.primary.report; r.Role != Primary || v.Synchronous && r.InvalidConfig != "" {
		return nil
	}
	for _, j := range v.wishes.Join {
		if v.CheckJoin(j.Replaces, j.Node) != nil {
			continue
		}
		if i := slices.IndexFunc(v.standbys, func(p peer) bool { return p.Name == j.Replaces }); i >= 0 {
			old, other := v.standbys[i], v.otherStandby(i)
			// Each rebuild leaves a stale volume behind.
			if old.State == fsm.MemberDiscarded && (old.report.DiskFull && j.Node == old.Node || v.elapsed < delay(v.Rebuilds-1, 10*time.Second, time.Hour)) {
				continue
			}
			// Never give up the only standby that has the recent commits.
			if old.usable() && !slices.Contains(v.wishes.Absent, old.Name) && !(other.usable() && other.report.Ready && (other.caughtUp() || other.report.Lag <= old.report.Lag)) {
				continue
			}
		}
		return fsm.DatabaseJoin{Group: v.Ref(), Replaces: j.Replaces, Node: j.Node, Generation: j.Generation}
	}
	return nil
}

// AcceptLoss returns the command for `db promote --accept-loss`. It chooses the member with the most data among those
// that respond, and refuses if writes work or will resume without a loss.
func (m *Monitor) AcceptLoss(g *fsm.DatabaseGroup, now time.Time) (fsm.DatabaseAcceptLoss, error) {
	for _, member := range g.Members {
		r, _ := m.Report(g, member, now)
		if err := r.CheckEpoch(g); err != nil {
			return fsm.DatabaseAcceptLoss{}, err
		}
	}
	v := m.view(g, Wishes{}, now)
	var survivors []peer
	working, starting := 0, false
	for _, p := range append([]peer{v.primary}, v.standbys...) {
		replaying := p.report.Position.Timeline == 0 && p.report.Error == "" // even on a full disk, it may report the newest commits
		if p.usable() && (replaying || !p.report.Stuck()) {
			working, starting = working+1, starting || p.report.Position.Timeline == 0
		}
		if r := p.report; r.Position.Timeline != 0 && !r.Inconsistent && r.Damaged == "" && r.Refused == "" && (r.Role == Primary || r.Role == Standby) {
			survivors = append(survivors, p)
		}
	}
	reached := slices.ContainsFunc(v.standbys, func(p peer) bool { return p.report.Ready && p.report.Silence < failAfter })
	switch {
	case working > 1 || reached || v.primary.usable() && !g.Synchronous:
		return fsm.DatabaseAcceptLoss{}, errs.New(errs.Conflict, "the database has enough members to continue without losing commits").WithHint("check its status")
	case starting:
		return fsm.DatabaseAcceptLoss{}, errs.New(errs.Conflict, "the remaining member is still starting").WithHint("try again in a few seconds")
	case len(survivors) == 0:
		hint := fsm.LastCopyHint(g.Project, g.PrimaryNode())
		if i := slices.IndexFunc(v.standbys, func(p peer) bool { return strings.Contains(p.report.Damaged, PromotedManually) }); i >= 0 {
			hint += fmt.Sprintf(". The member on node %s was promoted outside Kontiki, and may have newer commits. To use them, then run: kontiki volume restore %s --stale --node %[1]s", v.standbys[i].Node, g.Project)
		}
		return fsm.DatabaseAcceptLoss{}, errs.New(errs.Conflict, "no member with usable data responds").WithHint("%s", hint)
	}
	best := slices.MaxFunc(survivors, func(a, b peer) int {
		return cmp.Or(a.report.End().Compare(b.report.End()), cmp.Compare(v.merit(a), v.merit(b)))
	})
	if best.report.Stuck() && working > 0 {
		return fsm.DatabaseAcceptLoss{}, errs.New(errs.Conflict, "member %s has the newest commits, but its disk is almost full", best.Name).
			WithHint("free disk space on node %s; writes then resume without a loss", best.Node)
	}
	return fsm.DatabaseAcceptLoss{Group: g.Ref(), Member: best.Name}, nil
}

// PromotedManually is the damage of a standby that was promoted with pg_ctl or pg_promote. Its data is intact, but not on the group's timeline.
const PromotedManually = "it was promoted by someone else"
