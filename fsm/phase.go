package fsm

import "slices"

// Phase is a stage of a deployment.
type Phase string

// The phases.
const (
	PhaseQueued           Phase = "queued"
	PhasePullingSource    Phase = "pulling_source"
	PhaseBuilding         Phase = "building"
	PhaseCopyingFiles     Phase = "copying_files"
	PhaseCreatingSymlinks Phase = "creating_symlinks"
	PhaseUpdatingRoutes   Phase = "updating_routes"
	PhaseHealthCheck      Phase = "health_check"
	PhaseActive           Phase = "active"
	PhaseFailed           Phase = "failed"
)

// phases lists all phases in order. To add a phase, insert a row with a level that is not released yet; clusters below that
// level skip the phase. Do not change the percentages of the existing phases.
var phases = []phaseRow{
	{PhaseQueued, Level1, 0, RoleNone, 0},
	{PhasePullingSource, Level1, 10, RoleBuilder, 600_000},
	{PhaseBuilding, Level1, 30, RoleBuilder, 1_800_000},
	{PhaseCopyingFiles, Level1, 50, RoleTarget, 600_000},
	{PhaseCreatingSymlinks, Level1, 60, RoleTarget, 60_000},
	{PhaseUpdatingRoutes, Level1, 75, RoleTarget, 60_000},
	{PhaseHealthCheck, Level1, 90, RoleTarget, 300_000},
	{PhaseActive, Level1, 100, RoleNone, 0},
	{PhaseFailed, Level1, 0, RoleNone, 0},
}

type phaseRow struct {
	Phase
	since    Level
	progress int    // progress percentage at which the phase begins
	role     Role   // which nodes work in the phase; Deployment.RoleIn says which deployments skip it
	deadline Millis // default deadline; 0 for none
}

// Phases lists the phases of the newest level, in order.
var Phases = LevelNewest.Phases()

// Phases returns the deployment phases at the level, in order.
func (l Level) Phases() []Phase {
	out := make([]Phase, 0, len(phases))
	for _, row := range phases {
		if row.since <= l {
			out = append(out, row.Phase)
		}
	}
	return out
}

// Next returns the phase after p at the level. It returns "" for the last phase, for PhaseFailed and for unknown
// phases.
func (l Level) Next(p Phase) Phase {
	all := l.Phases()
	if i := slices.Index(all, p); i >= 0 && i < len(all)-1 {
		return all[i+1]
	}
	return ""
}

// row returns the phase's row in the phases table.
func (p Phase) row() phaseRow {
	if i := p.Order(); i >= 0 {
		return phases[i]
	}
	return phaseRow{role: RoleNone}
}

// Progress returns the percentage at which the phase begins.
func (p Phase) Progress() int { return p.row().progress }

// Order returns the phase's position among the phases of all levels, or -1 for an unknown phase.
func (p Phase) Order() int {
	return slices.IndexFunc(phases, func(row phaseRow) bool { return row.Phase == p })
}

// deadlines returns the default deadlines of the phases that were introduced in the level range (after, at].
func deadlines(after, at Level) map[Phase]Millis {
	out := map[Phase]Millis{}
	for _, row := range phases {
		if row.since > after && row.since <= at && row.deadline > 0 {
			out[row.Phase] = row.deadline
		}
	}
	return out
}

// Role says which nodes work in a phase.
type Role string

// The roles.
const (
	RoleNone    Role = "none"    // no node: the phase is recorded as skipped
	RoleBuilder Role = "builder" // the one node that prepares the artifact
	RoleTarget  Role = "target"  // every node that will serve the deployment
)

// Status is a deployment's overall state. Phase gives the detail.
type Status string

// The statuses. Every status except queued, running and active is final. An active deployment can only become superseded.
const (
	StatusQueued     Status = "queued"
	StatusRunning    Status = "running"
	StatusActive     Status = "active"
	StatusSuperseded Status = "superseded" // was live until a newer deployment replaced it
	StatusPreview    Status = "preview"    // served only at its own host; never the project's active deployment
	StatusFailed     Status = "failed"     // failed before going live
	StatusCancelled  Status = "cancelled"  // cancelled by a user, or replaced in the queue by a newer deployment
	StatusCompleted  Status = "completed"  // a one-shot service that ran to completion in a successful deployment
)

// Terminal reports whether the deployment has finished. An active deployment counts as finished, although it may still be
// superseded.
func (s Status) Terminal() bool { return s != StatusQueued && s != StatusRunning }

// InVain reports whether the deployment failed or was cancelled.
func (s Status) InVain() bool { return s == StatusFailed || s == StatusCancelled }
