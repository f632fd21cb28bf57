package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// DatabaseGroupSize is the number of members of a complete group.
const DatabaseGroupSize = 3

// DatabaseGroup is the replication state of a replicated PostgreSQL service. It outlives deployments and rollbacks.
// docs/design/databases.md explains why no acknowledged commit is lost.
type DatabaseGroup struct {
	Project string `json:"project"`
	Service string `json:"service"`
	Volume  string `json:"volume"`
	// ID differs for each group that a service has had.
	ID string `json:"id"`
	// Secret is the password of the replication role.
	Secret Sealed `json:"secret"`
	// SystemID is PostgreSQL's system identifier, and Platform names the major version, C library and architecture.
	SystemID uint64 `json:"system_id,omitempty,string"`
	Platform string `json:"platform,omitempty"`

	// Epoch is the timeline of the current or next primary. It is 0 until the data is adopted.
	Epoch uint32     `json:"epoch"`
	Phase GroupPhase `json:"phase"`
	// Synchronous is set if commits wait for a standby. Only DatabaseAcceptLoss clears it.
	Synchronous bool `json:"synchronous,omitempty"`
	// Primary names the member that was chosen last. It has every acknowledged commit, but may not be running.
	Primary string           `json:"primary"`
	Members []DatabaseMember `json:"members"`
	// Named is the number of members that the group has had.
	Named uint64 `json:"named"`

	// Unverified is set if a recovery of the cluster has left fewer than two eligible members. The lost part of the log may have had later
	// epochs, so Primary may lack commits. DatabaseAcceptLoss clears it, and so does a second eligible member.
	Unverified bool `json:"unverified,omitempty"`
	// Branch changes when an unverified group continues. It then reuses the lost epochs' timelines, so it needs another WAL archive.
	Branch string `json:"branch,omitempty"`

	// LonePromotions lists the last promotions for which only the primary had reported, oldest first.
	LonePromotions []LonePromotion `json:"lone_promotions,omitempty"`
	// Overtaken is zero until a standby has turned out to be ahead of such a primary.
	Overtaken GroupOvertaken `json:"overtaken,omitzero"`
	// Avoid and Prefer name members, as hints for the next promotion.
	Avoid  string `json:"avoid,omitempty"`
	Prefer string `json:"prefer,omitempty"`
	// Attempts counts the epochs since the group was last stable, and Rebuilds the members discarded since one was admitted.
	Attempts int `json:"attempts,omitempty"`
	Rebuilds int `json:"rebuilds,omitempty"`
	// Reason is why the current epoch or switchover began.
	Reason string `json:"reason,omitempty"`
	// PhaseAt is when the current phase began. No decision depends on it.
	PhaseAt Time `json:"phase_at"`
	// LastFailover is zero until a primary has failed.
	LastFailover GroupFailover `json:"last_failover,omitzero"`
	Indexes
}

// GroupPhase is a state of a DatabaseGroup.
type GroupPhase string

// The phases of a group.
const (
	GroupAdopting    GroupPhase = "adopting"    // the first member checks or initializes the data
	GroupUnprotected GroupPhase = "unprotected" // only the primary is known to have every commit
	GroupServing     GroupPhase = "serving"
	GroupSwitching   GroupPhase = "switching" // the primary sends its last WAL and stops
	GroupFencing     GroupPhase = "fencing"
	GroupPromoting   GroupPhase = "promoting"
	GroupConfirming  GroupPhase = "confirming" // the new primary waits for its first commit to replicate
)

// DatabaseMember is one copy of a group's data. Its name is never reused.
type DatabaseMember struct {
	Name       string      `json:"name"`
	Node       string      `json:"node"`
	Generation uint64      `json:"generation"` // of the group's volume on the node
	State      MemberState `json:"state"`
	// Position is the highest position that the member has reported since its data was last rewound.
	Position WALPosition `json:"position,omitzero"`
	// Reason is why the member is rejoining or discarded.
	Reason string `json:"reason,omitempty"`
}

// MemberState says whether a member counts in a promotion, and what may happen to its data.
type MemberState string

// The states of a member.
const (
	MemberJoining   MemberState = "joining"   // may copy the primary into its empty volume, or rewind that copy
	MemberEligible  MemberState = "eligible"  // counts in a promotion; only replication changes its data
	MemberRejoining MemberState = "rejoining" // may rewind its data
	MemberDiscarded MemberState = "discarded" // waits to be replaced; its data is left as it is
)

// WALPosition is the end of a member's write-ahead log.
type WALPosition struct {
	Timeline uint32 `json:"timeline"`
	LSN      uint64 `json:"lsn"`
}

// Compare orders positions by timeline first, because an older timeline can have more WAL.
func (p WALPosition) Compare(q WALPosition) int {
	return cmp.Or(cmp.Compare(p.Timeline, q.Timeline), cmp.Compare(p.LSN, q.LSN))
}

// String returns the position in PostgreSQL's notation.
func (p WALPosition) String() string {
	return fmt.Sprintf("%X/%X on timeline %d", p.LSN>>32, uint32(p.LSN), p.Timeline)
}

// GroupRef names a group in one epoch. A command is refused if the group has been replaced or has another epoch.
type GroupRef struct {
	Project string `cbor:"project"`
	Service string `cbor:"service"`
	ID      string `cbor:"id"`
	Epoch   uint32 `cbor:"epoch"`
}

// Key returns the group's project and service, separated by a slash.
func (g *DatabaseGroup) Key() string { return g.Project + "/" + g.Service }

// Ref returns a reference to the group in its current epoch.
func (g *DatabaseGroup) Ref() GroupRef { return GroupRef{g.Project, g.Service, g.ID, g.Epoch} }

// Member returns the member with the given name, or nil.
func (g *DatabaseGroup) Member(name string) *DatabaseMember {
	return g.find(func(m DatabaseMember) bool { return m.Name == name })
}

// MemberOn returns the member on a node, or nil.
func (g *DatabaseGroup) MemberOn(node string) *DatabaseMember {
	return g.find(func(m DatabaseMember) bool { return m.Node == node })
}

func (g *DatabaseGroup) find(match func(DatabaseMember) bool) *DatabaseMember {
	if i := slices.IndexFunc(g.Members, match); i >= 0 {
		return &g.Members[i]
	}
	return nil
}

// Routed returns the member that receives clients, or nil if there is none.
func (g *DatabaseGroup) Routed() *DatabaseMember {
	if g.Phase == GroupUnprotected || g.Phase == GroupServing || g.Phase == GroupSwitching {
		return g.Member(g.Primary)
	}
	return nil
}

// Eligible returns the number of eligible members. A group survives the loss of any node only if all three are.
func (g *DatabaseGroup) Eligible() (n int) {
	for _, m := range g.Members {
		if m.State == MemberEligible {
			n++
		}
	}
	return n
}

// DatabaseGroup returns the group of a service, or nil.
func (s *State) DatabaseGroup(project, service string) *DatabaseGroup {
	return get[DatabaseGroup](s, tableDatabaseGroups, byID, project+"/"+service)
}

// DatabaseGroups iterates over all groups, by project and service.
func (s *State) DatabaseGroups() func(yield func(*DatabaseGroup) bool) {
	return all[DatabaseGroup](s, tableDatabaseGroups)
}

// DatabaseGroupsOf iterates over a project's groups, by service.
func (s *State) DatabaseGroupsOf(project string) func(yield func(*DatabaseGroup) bool) {
	return walk[DatabaseGroup](s.txn.Get(tableDatabaseGroups, byID+"_prefix", []byte(project+"/")))
}

// putGroup stores a new or changed group.
func (t *tx) putGroup(g *DatabaseGroup) {
	old := t.state().DatabaseGroup(g.Project, g.Service)
	t.assignVolumes(old, g)
	t.recordFailover(old, g)
	put(t, tableDatabaseGroups, g, &g.Indexes)
	t.followGroup(old, g)
}

// dropGroup dissolves a group. Its primary's volume has every acknowledged commit.
func (t *tx) dropGroup(g *DatabaseGroup) {
	erase(t, tableDatabaseGroups, g)
	t.followDissolution(g)
}
