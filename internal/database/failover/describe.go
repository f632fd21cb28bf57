package failover

import "cmp"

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
