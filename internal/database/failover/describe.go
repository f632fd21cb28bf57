package failover

import (
	"cmp"

	"kontiki/errs"
	"kontiki/fsm"
)

// CheckEpoch returns an error if the member is in a later epoch than its group. Such a member ignores its orders until it
// belongs to a new group, which a restore creates.
func (r Report) CheckEpoch(g *fsm.DatabaseGroup) *errs.Error {
	if r.Epoch <= g.Epoch {
		return nil
	}
	return errs.New(errs.Conflict, "the cluster's state (epoch %d) is older than the database (epoch %d)", g.Epoch, r.Epoch).
		WithHint("if the nodes were started from older copies of their data directories, stop the project, snapshot its volumes and restore that snapshot. "+
			`It has the data of node %s, which may not be the newest; see "Copies of a node's data" in docs/operations/nodes.md`, g.PrimaryNode())
}

// End returns how far the member's WAL is known to reach. A promotion replays all of it.
func (r Report) End() fsm.WALPosition {
	return fsm.WALPosition{Timeline: r.Position.Timeline, LSN: max(r.Position.LSN, r.Received)}
}

// Describe says what a member is doing, for display.
func (r Report) Describe() string {
	switch problem := cmp.Or(r.Refused, r.Damaged); {
	case problem != "":
		return problem
	case r.Ready && r.Role == Primary:
		return "accepting connections"
	case r.Ready:
		return "streaming"
	case r.Error != "":
		return r.Error
	case r.Role == Initializing:
		return "initializing the database"
	case r.Role == Copying:
		return "copying the primary's data"
	case r.Role == Rewinding:
		return "rewinding to the primary's history"
	case r.Role == Standby && r.Fenced, r.Deposed:
		return "waiting for a new primary"
	case r.Role == Standby:
		return "waiting for the primary"
	}
	return "PostgreSQL is starting"
}
