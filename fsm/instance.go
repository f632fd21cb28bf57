package fsm

import (
	"slices"
	"strings"
)

// ContainerRun identifies one start of a container. It changes whenever the container is restarted or re-created.
type ContainerRun struct {
	Container string `cbor:"container,omitempty"`  // container ID
	StartedAt Time   `cbor:"started_at,omitempty"` // start time by the engine's clock; 0 if the node does not report it
	Restarts  int    `cbor:"restarts,omitempty"`   // the engine's restart count, which it resets at every explicit start
}

// CrashLoop is the prefix of the reason of an instance that fails repeatedly.
const CrashLoop = "crash loop: "

// InCrashLoop reports whether the leader has found that the instance fails repeatedly.
func (i Instance) InCrashLoop() bool {
	return strings.HasPrefix(i.Reason, CrashLoop) || strings.HasPrefix(i.Reason, "it keeps falling") // the wording used by earlier versions
}

// Serving reports whether requests succeed in this status.
func (w HealthStatus) Serving() bool { return w == HealthHealthy || w == HealthDegraded }

// EndedAt returns when the deployment became live, failed or was cancelled; 0 while it is in progress. Unlike FinishedAt, it
// does not change when the deployment is replaced.
func (d *Deployment) EndedAt() Time {
	if i := slices.IndexFunc(d.Events, func(e Event) bool { return e.Phase == PhaseActive || e.Phase == PhaseFailed }); i >= 0 {
		return d.Events[i].At
	}
	return d.FinishedAt
}
