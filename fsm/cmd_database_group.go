package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"

	"kontiki/errs"
)

// DatabaseGroupCreate creates a group whose only member is the volume that has, or will have, the service's data.
type DatabaseGroupCreate struct {
	Project    string `cbor:"project"`
	Service    string `cbor:"service"`
	Volume     string `cbor:"volume"`
	Node       string `cbor:"node"`
	Generation uint64 `cbor:"generation,omitempty"`
	Secret     Sealed `cbor:"secret"`
	Deployment string `cbor:"deployment,omitempty"` // the workload that is starting on Node; see checkCurrent
}

// DatabaseAdopt records the data that the first member has found or created. Its timeline becomes the epoch.
type DatabaseAdopt struct {
	Group    GroupRef `cbor:"group"`
	SystemID uint64   `cbor:"system_id"`
	Platform string   `cbor:"platform"`
	Timeline uint32   `cbor:"timeline"`
}

// DatabaseProtect makes the commits of an unprotected group wait for a standby.
type DatabaseProtect struct {
	Group GroupRef `cbor:"group"`
}

// DatabaseFence starts the next epoch.
type DatabaseFence struct {
	Group  GroupRef `cbor:"group"`
	Reason string   `cbor:"reason"`
	Avoid  string   `cbor:"avoid,omitempty"` // a member that should not be promoted if another can be
}

// FenceReport says that a member has stored an epoch, receives and writes no WAL, and has replayed all that it has.
type FenceReport struct {
	Member   string      `cbor:"member"`
	Epoch    uint32      `cbor:"epoch"`
	Position WALPosition `cbor:"position"`
}

// DatabasePromote chooses the primary of the epoch. See DatabaseGroup.CheckPromotion.
type DatabasePromote struct {
	Group   GroupRef      `cbor:"group"`
	Member  string        `cbor:"member"`
	Reports []FenceReport `cbor:"reports"`
}

// DatabaseAdvance records that the phase From has succeeded. That ends GroupPromoting and GroupConfirming. While the
// group serves clients, it resets the backoff.
type DatabaseAdvance struct {
	Group GroupRef   `cbor:"group"`
	From  GroupPhase `cbor:"from"`
}

// DatabaseAdmit makes a member eligible, because it has replayed a commit that the primary made synchronously.
type DatabaseAdmit struct {
	Group    GroupRef    `cbor:"group"`
	Member   string      `cbor:"member"`
	Position WALPosition `cbor:"position"`
	Barrier  uint64      `cbor:"barrier"` // the LSN of that commit
}

// DatabaseSuspend makes a member ineligible, so that it can be rewound or, with Discard, replaced.
type DatabaseSuspend struct {
	Group   GroupRef `cbor:"group"`
	Member  string   `cbor:"member"`
	Discard bool     `cbor:"discard,omitempty"`
	// Ahead is set if the member has WAL that the primary had written and lost; see DatabaseGroup.Overtaken. That WAL ends at Position.
	Ahead    bool        `cbor:"ahead,omitempty"`
	Position WALPosition `cbor:"position,omitzero"`
	Reason   string      `cbor:"reason"`
}

// DatabaseJoin adds a member with an empty volume, in place of Replaces if that is set. Generation is the volume's.
type DatabaseJoin struct {
	Group      GroupRef `cbor:"group"`
	Replaces   string   `cbor:"replaces,omitempty"`
	Node       string   `cbor:"node"`
	Generation uint64   `cbor:"generation,omitempty"`
}

// DatabaseSwitchover moves the primary role to the member To, or to any standby.
type DatabaseSwitchover struct {
	Group  GroupRef `cbor:"group"`
	To     string   `cbor:"to,omitempty"`
	Reason string   `cbor:"reason"`
}

// DatabaseAcceptLoss continues with the data of one member and asynchronous commits. The others are discarded.
type DatabaseAcceptLoss struct {
	Group  GroupRef `cbor:"group"`
	Member string   `cbor:"member"`
}

// DatabaseDistrust sets DatabaseGroup.Unverified.
type DatabaseDistrust struct {
	Group GroupRef `cbor:"group"`
}

// Kind implements Body.
func (DatabaseGroupCreate) Kind() Kind { return "database.group_create" }

// Kind implements Body.
func (DatabaseAdopt) Kind() Kind { return "database.adopt" }

// Kind implements Body.
func (DatabaseProtect) Kind() Kind { return "database.protect" }

// Kind implements Body.
func (DatabaseFence) Kind() Kind { return "database.fence" }

// Kind implements Body.
func (DatabasePromote) Kind() Kind { return "database.promote" }

// Kind implements Body.
func (DatabaseAdvance) Kind() Kind { return "database.advance" }

// Kind implements Body.
func (DatabaseAdmit) Kind() Kind { return "database.admit" }

// Kind implements Body.
func (DatabaseSuspend) Kind() Kind { return "database.suspend" }

// Kind implements Body.
func (DatabaseJoin) Kind() Kind { return "database.join" }

// Kind implements Body.
func (DatabaseSwitchover) Kind() Kind { return "database.switchover" }

// Kind implements Body.
func (DatabaseAcceptLoss) Kind() Kind { return "database.accept_loss" }

// Kind implements Body.
func (DatabaseDistrust) Kind() Kind { return "database.distrust" }

func init() {
	registerAt(Level9, false, applyDatabaseGroupCreate, func(b DatabaseGroupCreate) string { return b.Project })
	registerGroup(false, func(b DatabaseAdopt) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseProtect) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseFence) GroupRef { return b.Group })
	registerGroup(true, func(b DatabasePromote) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseAdvance) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseAdmit) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseSuspend) GroupRef { return b.Group })
	registerGroup(true, func(b DatabaseJoin) GroupRef { return b.Group })
	registerGroup(true, func(b DatabaseSwitchover) GroupRef { return b.Group })
	registerGroup(true, func(b DatabaseAcceptLoss) GroupRef { return b.Group })
	registerGroup(false, func(b DatabaseDistrust) GroupRef { return b.Group })
}

// groupCommand is a command that changes one group.
type groupCommand interface {
	Body
	// change modifies a copy of the group, which is discarded after an error.
	change(s *State, g *DatabaseGroup) error
}

func registerGroup[T groupCommand](audited bool, ref func(T) GroupRef) {
	registerAt(Level9, audited, func(t *tx, cmd Command, b T) (any, error) {
		r := ref(b)
		old := t.state().DatabaseGroup(r.Project, r.Service)
		if old == nil {
			return nil, notFound("replicated database", r.Project+"/"+r.Service)
		}
		if old.Ref() != r {
			return nil, errs.New(errs.StaleReport, "the database is now in epoch %d", old.Epoch).WithHint("check its status and try again")
		}
		g := *old
		g.Members = slices.Clone(g.Members)
		if err := b.change(t.state(), &g); err != nil {
			return nil, err
		}
		if g.Phase != old.Phase || g.Epoch != old.Epoch {
			g.PhaseAt = cmd.Time
		}
		if g.Overtaken.Standby != "" && g.Overtaken.At == 0 {
			g.Overtaken.At = cmd.Time
		}
		t.putGroup(&g)
		return nil, nil
	}, func(b T) string { return ref(b).Project })
}

func applyDatabaseGroupCreate(t *tx, cmd Command, b DatabaseGroupCreate) (any, error) {
	s := t.state()
	switch {
	case s.Project(b.Project) == nil:
		return nil, notFound("project", b.Project)
	case s.Node(b.Node) == nil:
		return nil, notFound("node", b.Node)
	case b.Volume == "" || len(b.Volume) > 255 || len(b.Service) > 255:
		return nil, errs.New(errs.BadCommand, "invalid service %q or volume %q", clip(b.Service), clip(b.Volume))
	case s.DatabaseGroup(b.Project, b.Service) != nil:
		return nil, errs.New(errs.Exists, "service %q is already replicated", b.Service)
	}
	if err := cmp.Or(b.Secret.check("secret", ""), b.checkCurrent(s)); err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(cmd.ID))
	g := &DatabaseGroup{Project: b.Project, Service: b.Service, Volume: b.Volume, ID: fmt.Sprintf("%x", sum[:6]), Secret: b.Secret,
		Phase: GroupAdopting, PhaseAt: cmd.Time}
	g.Members = []DatabaseMember{g.newMember(b.Node, b.Generation, MemberEligible)}
	g.Primary = g.Members[0].Name
	t.putGroup(g)
	return nil, nil
}

// checkCurrent rejects the command of a node that was partitioned while the data moved. Its empty or outdated volume would become the primary's.
func (b DatabaseGroupCreate) checkCurrent(s *State) error {
	switch d := s.Deployment(b.Deployment); {
	case b.Deployment == "":
		return nil
	case d == nil || d.Status != StatusRunning && !d.Live():
		return errs.New(errs.StaleReport, "deployment %s is no longer running or live", clip(b.Deployment))
	case b.Generation != s.Project(b.Project).VolumeGeneration(b.Volume, b.Node):
		return errs.New(errs.Conflict, "volume %q on node %s has been replaced", b.Volume, b.Node).WithHint("deploy again")
	default:
		return s.CheckVolumePlacement(d, b.Node)
	}
}

// newMember returns a member whose name is also valid for a replication slot.
func (g *DatabaseGroup) newMember(node string, generation uint64, state MemberState) DatabaseMember {
	g.Named++
	return DatabaseMember{Name: fmt.Sprintf("m%d", g.Named), Node: node, Generation: generation, State: state}
}

func (g *DatabaseGroup) requirePhase(phases ...GroupPhase) error {
	if slices.Contains(phases, g.Phase) {
		return nil
	}
	return errs.New(errs.StaleReport, "the database is %s", g.Phase).WithHint("check its status and try again")
}

func (g *DatabaseGroup) nextEpoch(reason string) {
	g.Epoch++
	g.Phase, g.Reason = GroupFencing, errs.ClipTo(reason, 300)
}

func (b DatabaseAdopt) change(_ *State, g *DatabaseGroup) error {
	if b.SystemID == 0 || b.Timeline == 0 || b.Timeline > math.MaxInt32 || len(b.Platform) > 100 {
		return errs.New(errs.BadCommand, "invalid system identifier, timeline or platform")
	}
	err := g.requirePhase(GroupAdopting)
	g.SystemID, g.Platform, g.Epoch, g.Phase = b.SystemID, b.Platform, b.Timeline, GroupUnprotected
	return err
}

func (DatabaseProtect) change(_ *State, g *DatabaseGroup) error {
	if len(g.Members) < DatabaseGroupSize {
		return errs.New(errs.Conflict, "synchronous commits require %d members", DatabaseGroupSize)
	}
	g.Synchronous = true
	return g.requirePhase(GroupUnprotected)
}

func (b DatabaseFence) change(_ *State, g *DatabaseGroup) error {
	if err := g.requirePhase(GroupUnprotected, GroupServing, GroupSwitching, GroupPromoting, GroupConfirming); err != nil {
		return err
	}
	if g.Phase != GroupSwitching {
		g.Prefer, g.Attempts = "", g.Attempts+1
	}
	if g.Avoid = ""; g.Member(b.Avoid) != nil {
		g.Avoid = b.Avoid
	}
	g.nextEpoch(b.Reason)
	return nil
}

// CheckPromotion reports whether the reports prove that a member has every acknowledged commit, and that no earlier
// primary can acknowledge another. That requires a second member whose position is not higher, unless the member is
// the last primary.
func (g *DatabaseGroup) CheckPromotion(member string, reports []FenceReport) error {
	var own *FenceReport
	for i, r := range reports {
		m := g.Member(r.Member)
		switch {
		case r.Epoch != g.Epoch || r.Position.Timeline >= g.Epoch:
			return errs.New(errs.StaleReport, "the report of member %q is not for epoch %d", clip(r.Member), g.Epoch)
		case m == nil || m.State != MemberEligible:
			return errs.New(errs.StaleReport, "member %q is not eligible", clip(r.Member))
		case r.Position.Compare(m.Position) < 0:
			return errs.New(errs.StaleReport, "member %s reports %s, which is below its earlier report of %s", m.Name, r.Position, m.Position)
		case r.Member == member:
			own = &reports[i]
		}
	}
	if own == nil {
		return errs.New(errs.Conflict, "member %q has not reported", clip(member))
	}
	if member == g.Primary && len(reports) == 1 && !g.Unverified ||
		slices.ContainsFunc(reports, func(r FenceReport) bool { return r.Member != member && r.Position.Compare(own.Position) <= 0 }) {
		return nil
	}
	return errs.New(errs.Conflict, "member %s may lack acknowledged commits", member)
}

func (b DatabasePromote) change(_ *State, g *DatabaseGroup) error {
	if err := g.requirePhase(GroupFencing); err != nil {
		return err
	}
	if err := g.CheckPromotion(b.Member, b.Reports); err != nil {
		return err
	}
	for _, r := range b.Reports {
		g.Member(r.Member).Position = r.Position
	}
	if earlier := g.LonePromotions; len(b.Reports) == 1 {
		g.LonePromotions = slices.Concat(earlier[max(0, len(earlier)+1-maxLonePromotions):], []LonePromotion{{g.Epoch, b.Reports[0].Position}})
	}
	g.Primary, g.Phase, g.Avoid, g.Prefer = b.Member, GroupPromoting, "", ""
	return nil
}

func (b DatabaseAdvance) change(_ *State, g *DatabaseGroup) error {
	switch err := g.requirePhase(b.From); {
	case err != nil:
		return err
	case b.From == GroupPromoting && g.Synchronous:
		g.Phase = GroupConfirming
	case b.From == GroupPromoting:
		g.Phase = GroupUnprotected
	case b.From == GroupConfirming && g.Eligible() > 1:
		g.Phase = GroupServing
	case g.Routed() != nil:
		g.Attempts = 0
	default:
		return errs.New(errs.Conflict, "the database cannot leave the phase %s", g.Phase)
	}
	return nil
}

func (b DatabaseAdmit) change(_ *State, g *DatabaseGroup) error {
	if err := g.requirePhase(GroupUnprotected, GroupServing, GroupConfirming); err != nil {
		return err
	}
	m := g.Member(b.Member)
	switch {
	case m == nil || m.State != MemberJoining && m.State != MemberRejoining:
		return errs.New(errs.StaleReport, "member %q is not joining", clip(b.Member))
	case !g.Synchronous || b.Barrier == 0 || b.Position.Timeline != g.Epoch || b.Position.LSN < b.Barrier:
		return errs.New(errs.Conflict, "member %s has not replayed a synchronous commit of epoch %d", m.Name, g.Epoch)
	}
	m.State, m.Position, m.Reason, g.Rebuilds = MemberEligible, b.Position, "", 0
	g.Unverified = g.Unverified && g.Eligible() < 2
	if g.Phase == GroupUnprotected {
		g.Phase = GroupServing
	}
	return nil
}

func (b DatabaseSuspend) change(_ *State, g *DatabaseGroup) error {
	m := g.Member(b.Member)
	switch {
	case m == nil || m.State == MemberDiscarded || m.State != MemberEligible && !b.Discard:
		return errs.New(errs.StaleReport, "member %q is already suspended", clip(b.Member))
	case m.Name == g.Primary:
		return errs.New(errs.Conflict, "member %s is the primary", m.Name)
	}
	m.State, m.Position, m.Reason = MemberRejoining, WALPosition{}, errs.ClipTo(b.Reason, 300)
	if b.Discard {
		m.State = MemberDiscarded
		g.Rebuilds++
	}
	// If both standbys are ahead, only the one with more WAL is certain to have every acknowledged commit.
	if other := g.Overtaken.Position; b.Ahead && (b.Position.Timeline != other.Timeline || b.Position.LSN >= other.LSN) {
		g.Overtaken, g.LastFailover.Lossless = GroupOvertaken{Primary: g.PrimaryNode(), Standby: m.Node, Position: b.Position}, false
	}
	return nil
}

// CheckJoin reports whether a member can be added on a node now, in place of another if replaces is set.
func (g *DatabaseGroup) CheckJoin(replaces, node string) error {
	if err := g.requirePhase(GroupUnprotected, GroupServing, GroupConfirming); err != nil {
		return err
	}
	old, there := g.Member(replaces), g.MemberOn(node)
	switch {
	case g.Unverified:
		return errs.New(errs.Conflict, "the primary may lack commits, because the cluster was recovered")
	case there != nil && there != old:
		return errs.New(errs.Conflict, "node %s already has member %s", node, there.Name)
	case replaces == "" && len(g.Members) < DatabaseGroupSize:
		return nil
	case old == nil:
		return errs.New(errs.StaleReport, "the database has no member %q to replace", clip(replaces))
	case old.Name == g.Primary:
		return errs.New(errs.Conflict, "member %s is the primary", old.Name).WithHint("switch over first")
	case old.State == MemberEligible && g.Phase != GroupConfirming && g.Eligible() < DatabaseGroupSize:
		// While confirming, the member may be lost too, and the group then depends on the primary alone in any case.
		return errs.New(errs.Conflict, "member %s cannot be replaced while another member is joining", old.Name)
	}
	return nil
}

func (b DatabaseJoin) change(s *State, g *DatabaseGroup) error {
	if s.Node(b.Node) == nil {
		return notFound("node", b.Node)
	}
	if err := g.CheckJoin(b.Replaces, b.Node); err != nil {
		return err
	}
	joining := g.newMember(b.Node, b.Generation, MemberJoining)
	old := g.Member(b.Replaces)
	switch {
	case old == nil:
		g.Members = append(g.Members, joining)
	case old.Node == b.Node && b.Generation <= old.Generation:
		return errs.New(errs.Conflict, "the replacement of member %s requires a new volume", old.Name)
	default:
		*old = joining
	}
	if g.Synchronous { // the primary must stop counting the old member before the new one can count
		g.nextEpoch(fmt.Sprintf("member %s replaces %s", joining.Name, b.Replaces))
	}
	return nil
}

// ReplacesVolume reports whether a restore is replacing the volume of a group's primary.
func (s *State) ReplacesVolume(g *DatabaseGroup) bool {
	r := s.Project(g.Project).Restore
	return r.Active() && r.Preview == 0 && slices.Contains(r.Volumes, g.Volume)
}

func (b DatabaseSwitchover) change(s *State, g *DatabaseGroup) error {
	to := g.Member(b.To)
	switch {
	case s.ReplacesVolume(g):
		return errs.New(errs.Conflict, "the database is being restored").WithHint("try again when the restore has finished; follow it with: kontiki volume list %s", g.Project)
	case g.Phase != GroupServing || g.Eligible() < 2:
		return errs.New(errs.Conflict, "the database has no standby that can take over").WithHint("wait until a standby has caught up")
	case b.To == g.Primary:
		return errs.New(errs.Conflict, "member %s is already the primary", b.To)
	case b.To != "" && (to == nil || to.State != MemberEligible):
		return errs.New(errs.Conflict, "member %q is not eligible", clip(b.To)).WithHint("wait until it has caught up, or choose another")
	}
	g.Phase, g.Prefer, g.Reason = GroupSwitching, b.To, errs.ClipTo(b.Reason, 300)
	return nil
}

func (b DatabaseAcceptLoss) change(_ *State, g *DatabaseGroup) error {
	if g.Phase == GroupAdopting || g.Member(b.Member) == nil {
		return errs.New(errs.Conflict, "the database has no member %q with data", clip(b.Member))
	}
	for i := range g.Members {
		m := &g.Members[i]
		m.State, m.Position, m.Reason = MemberDiscarded, WALPosition{}, "may have commits that were given up"
		if m.Name == b.Member {
			m.State, m.Reason = MemberEligible, ""
		}
	}
	g.Primary, g.Synchronous, g.Avoid, g.Prefer, g.Attempts, g.Rebuilds = b.Member, false, "", "", 0, 0
	g.nextEpoch("an operator accepted the loss of commits")
	if g.Unverified {
		g.Unverified, g.Branch = false, fmt.Sprintf("-%d", g.ModifyIndex)
	}
	return nil
}

func (DatabaseDistrust) change(_ *State, g *DatabaseGroup) error {
	g.Unverified = g.Synchronous // otherwise, no standby could have been promoted
	return nil
}
