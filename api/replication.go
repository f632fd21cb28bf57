package api

import (
	"slices"

	"kontiki/fsm"
)

// Replication is the status of a replicated PostgreSQL service, as its members report it now.
type Replication struct {
	Project string         `json:"project"`
	Service string         `json:"service"`
	Health  fsm.Condition  `json:"health"`
	Phase   fsm.GroupPhase `json:"phase"`
	Since   fsm.Time       `json:"since"`            // when the phase began
	Reason  string         `json:"reason,omitempty"` // why the last failover or switchover began
	Epoch   uint32         `json:"epoch"`
	// Primary is the node that receives connections, or "" during a failover.
	Primary string `json:"primary,omitempty"`
	// Synchronous is set if each commit waits until a standby has it.
	Synchronous bool `json:"synchronous"`
	// Writable is set if a commit would be acknowledged now.
	Writable bool `json:"writable"`
	// Protected is set if the database would survive the loss of any one node with every commit.
	Protected bool                `json:"protected"`
	Members   []ReplicationMember `json:"members"`
	// LastFailover describes the last failure of a primary.
	LastFailover fsm.GroupFailover `json:"last_failover,omitzero"`
	// Revert is set while members are reverted after a failed update.
	Revert *fsm.Revert `json:"revert,omitempty"`
}

// Summary says whether the database accepts writes, and which failures it tolerates.
func (r Replication) Summary() string {
	switch {
	case r.Protected:
		return "tolerates the loss of any node"
	case r.Primary == "":
		return "no primary (" + string(r.Phase) + ")"
	case r.undetermined():
		return "too few members respond to tell whether it accepts writes"
	case !r.Writable:
		return "writes are blocked"
	case !r.Synchronous:
		return "not protected yet: commits do not wait for a standby"
	}
	return "writes stop if another member fails"
}

// undetermined reports whether the database may accept writes although no response shows it. A single member cannot rule that out,
// unless it is the primary and is not ready.
func (r Replication) undetermined() bool {
	responses := 0
	for _, m := range r.Members {
		if m.Responds {
			if responses++; m.Role == RolePrimary && !m.Ready {
				return false
			}
		}
	}
	return r.Primary != "" && !r.Writable && responses < min(2, len(r.Members))
}

// Confirm takes the stored health of the database, and returns it unless r shows that it is worse.
// The stored health changes only once the leader has declared a failure, which takes several seconds.
func (r Replication) Confirm(stored fsm.Condition) fsm.Condition {
	unready := slices.IndexFunc(r.Members, func(m ReplicationMember) bool { return !m.Ready })
	switch {
	case !stored.Status.Serving():
	case r.undetermined():
		return fsm.Condition{Status: fsm.HealthUnknown, Reason: r.Summary()}
	case !r.Writable:
		return fsm.Condition{Status: fsm.HealthUnhealthy, Reason: r.Summary()}
	case unready >= 0 && stored.Status == fsm.HealthHealthy:
		m := r.Members[unready]
		return fsm.Condition{Status: fsm.HealthDegraded, Reason: "member " + m.Name + " on " + m.Node + ": " + m.Activity}
	}
	return stored
}

// Replications holds the status of replicated databases, of any projects.
type Replications []Replication

// ConfirmService is Replication.Confirm for any service.
func (all Replications) ConfirmService(project, service string, stored fsm.Condition) fsm.Condition {
	for _, r := range all {
		if r.Project == project && r.Service == service {
			return r.Confirm(stored)
		}
	}
	return stored
}

// ConfirmProject returns p, or a copy with the health of one of its databases, if that is worse.
func (all Replications) ConfirmProject(p *fsm.Project) *fsm.Project {
	for _, r := range all {
		if health := r.Confirm(p.Health); r.Project == p.Name && health != p.Health {
			c := *p
			c.Health = fsm.Condition{Status: health.Status, Reason: "service " + r.Service + ": " + health.Reason}
			p = &c
		}
	}
	return p
}

// ConfirmServices updates the health in the Services of a deployment, which may be nil.
func (all Replications) ConfirmServices(d *fsm.Deployment) {
	for i := 0; d != nil && i < len(d.Services); i++ {
		if s := &d.Services[i]; s.Status == fsm.StatusActive {
			s.Health = all.ConfirmService(d.Project, s.Name, s.Health)
		}
	}
}

// ReplicationRole is the role of a member.
type ReplicationRole string

// The roles.
const (
	RolePrimary ReplicationRole = "primary"
	RoleStandby ReplicationRole = "standby"
)

// ReplicationMember is one copy of a replicated database.
type ReplicationMember struct {
	Name     string          `json:"name"`
	Node     string          `json:"node"`
	Role     ReplicationRole `json:"role"`
	State    fsm.MemberState `json:"state"`
	Responds bool            `json:"responds"`
	// Ready is set if a primary accepts connections, or a standby is streaming.
	Ready    bool            `json:"ready"`
	Activity string          `json:"activity"` // what the member is doing, for display
	Position fsm.WALPosition `json:"position,omitzero"`
	// Lag is how many bytes of WAL a streaming standby has yet to replay.
	Lag *uint64 `json:"lag,omitempty"`
	// Problem is why the member needs attention, other than that it does not respond.
	Problem string `json:"problem,omitempty"`
}

// Switchover requests that a standby becomes the primary.
type Switchover struct {
	To string `json:"to,omitempty"` // a node; "" for any standby
}

// Promote requests that a database continues with one member's data.
type Promote struct {
	// AcceptLoss must be true: commits that only the other members have are lost.
	AcceptLoss bool `json:"accept_loss"`
	// IgnoreArchive also gives up the commits that the WAL archive has and the member lacks.
	IgnoreArchive bool `json:"ignore_archive,omitempty"`
}
