// Package failover makes the decisions of a replicated PostgreSQL service. It has no clock, randomness or I/O.
//
// Each node sends OrderFor its member to that member's supervisor, and passes the Report to the leader. The leader
// passes the reports to a Monitor, and proposes the commands that it returns. docs/design/databases.md has the protocol.
package failover

import (
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// Order is a member's desired state. It is idempotent, and a supervisor ignores one that is older than its last.
type Order struct {
	Group  string `json:"group"`
	Member string `json:"member"`
	Epoch  uint32 `json:"epoch"`
	Index  uint64 `json:"index"` // of the group's last change in the log

	Phase       fsm.GroupPhase  `json:"phase"`
	State       fsm.MemberState `json:"state"`
	Primary     string          `json:"primary"`
	Synchronous bool            `json:"synchronous"`
	Members     []string        `json:"members"`
	SystemID    uint64          `json:"system_id"`
	Platform    string          `json:"platform"`
	Branch      string          `json:"branch,omitempty"`

	// Address is the host and port of the primary's PostgreSQL, or "" if it is unknown. It may change at any time.
	Address  string `json:"address"`
	Password string `json:"password"` // of the replication role
	// Updating is set while the member's container is newer than that of the live deployment. It may change at any time.
	Updating bool `json:"updating,omitempty"`
}

// OrderFor returns the order for a member of the group. address is the host and port at which that member reaches
// g.Primary's PostgreSQL, and password is the plain text of g.Secret.
func OrderFor(g *fsm.DatabaseGroup, member fsm.DatabaseMember, address, password string) Order {
	o := Order{Group: g.ID, Member: member.Name, Epoch: g.Epoch, Index: g.ModifyIndex, Phase: g.Phase, State: member.State, Primary: g.Primary,
		Synchronous: g.Synchronous, SystemID: g.SystemID, Platform: g.Platform, Branch: g.Branch, Address: address, Password: password}
	for _, m := range g.Members {
		o.Members = append(o.Members, m.Name)
	}
	return o
}

// Leads reports whether the member is to be the primary of the order's epoch.
func (o Order) Leads() bool { return o.Phase != fsm.GroupFencing && o.Member == o.Primary }

// Lineage identifies the data within which a WAL position is written only once. It is "" for a server that is not replicated.
func (o Order) Lineage() string { return o.Group + o.Branch }

// Role is the current role of a supervisor's server.
type Role string

// The roles.
const (
	Stopped      Role = "stopped"
	Initializing Role = "initializing"
	Copying      Role = "copying"
	Rewinding    Role = "rewinding"
	Standby      Role = "standby"
	Primary      Role = "primary" // also a server that is not replicated
)

// Report is a supervisor's state. Every field describes the member as of Epoch, which it has stored on disk.
type Report struct {
	Group  string `json:"group,omitempty"`
	Member string `json:"member,omitempty"`
	Epoch  uint32 `json:"epoch,omitempty"`

	Role     Role   `json:"role"`
	SystemID uint64 `json:"system_id,omitempty"`
	Platform string `json:"platform,omitempty"`
	// Position is the end of the WAL that a primary has flushed, or that a standby has replayed.
	Position fsm.WALPosition `json:"position,omitzero"`
	// Received is the LSN up to which a standby that is not fenced has flushed WAL, if Position is on the epoch's timeline. It can
	// be too low after a restart.
	Received uint64 `json:"received,omitempty"`
	// Ready is set if a primary accepts clients, or a standby is streaming from the epoch's primary.
	Ready bool `json:"ready,omitempty"`

	// Barrier is the LSN of the primary's latest periodic commit that a standby has acknowledged in this epoch.
	Barrier uint64 `json:"barrier,omitempty"`
	// Deposed is set if the member is ordered to lead but cannot in this epoch, because it has stopped or failed.
	Deposed bool `json:"deposed,omitempty"`

	// Fenced is set if the member receives and writes no WAL, and Position is the end of all that it has.
	Fenced bool `json:"fenced,omitempty"`
	// Unreplayed is set with Fenced if the member may not have replayed its WAL yet, as during a crash recovery.
	Unreplayed bool `json:"unreplayed,omitempty"`
	// Silence is how long a standby has tried in vain to reach the epoch's primary.
	Silence time.Duration `json:"silence,omitempty"`
	// Lag is how many bytes of the primary's WAL a standby had not replayed when it last reached the primary.
	Lag uint64 `json:"lag,omitempty"`
	// Segment grows while a member that is being promoted replays its WAL.
	Segment uint64 `json:"segment,omitempty"`
	// Inconsistent is set if a rewound standby cannot start without more WAL from a primary. Its own WAL ends before Position.
	Inconsistent bool `json:"inconsistent,omitempty"`
	// Diverged is set if a standby has WAL that the epoch's primary does not.
	Diverged bool `json:"diverged,omitempty"`

	// Damaged is why the member must be replaced, or "".
	Damaged string `json:"damaged,omitempty"`
	// DataLost is set with Damaged if the member's data is gone or can never be used again. Other damage may be temporary.
	DataLost bool `json:"data_lost,omitempty"`
	// Refused is why the image, settings or data cannot be used, and what to do about it, or "".
	Refused string `json:"refused,omitempty"`
	// Unsupported describes what has been created on a running primary that a failover would lose, or the settings that it has
	// reverted, or is "".
	Unsupported string `json:"unsupported,omitempty"`
	// InvalidConfig is why a running primary could not start again with its configuration files, or "".
	InvalidConfig string `json:"invalid_config,omitempty"`
	// DiskFull is set if the data volume is almost full.
	DiskFull bool `json:"disk_full,omitempty"`
	// DiskLow is set if the data volume has only the space left that is reserved for running services.
	DiskLow bool `json:"disk_low,omitempty"`
	// Error is the last failure of a step that is being retried, or "".
	Error string `json:"error,omitempty"`
}

// Stuck reports whether a member responds, but cannot replicate or take part in a promotion. It stays eligible, because it may
// recover with every commit.
func (r Report) Stuck() bool {
	return !r.Ready && (r.DiskFull || r.Error != "" && r.Position.Timeline == 0)
}

// Bounded returns the report with its texts limited in length. Reports come from the user's container.
func (r Report) Bounded() Report {
	for _, text := range []*string{&r.Damaged, &r.Refused, &r.Unsupported, &r.InvalidConfig, &r.Error} {
		*text = errs.ClipTo(errs.Line(*text), 500)
	}
	r.Group, r.Member, r.Platform, r.Role = errs.Clip(r.Group), errs.Clip(r.Member), errs.Clip(r.Platform), Role(errs.Clip(string(r.Role)))
	return r
}
