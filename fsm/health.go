package fsm

import "slices"

// HealthStatus is the health of a project or replica.
type HealthStatus string

// The health statuses.
const (
	HealthHealthy   HealthStatus = "healthy"
	HealthDegraded  HealthStatus = "degraded"  // serving, but with too few replicas or one in a crash loop
	HealthUnhealthy HealthStatus = "unhealthy" // not serving
	HealthStarting  HealthStatus = "starting"
	HealthUnknown   HealthStatus = "unknown" // could not be checked
	HealthStopped   HealthStatus = "stopped" // stopped by a user; see ProjectStop
)

func (w HealthStatus) known() bool {
	return slices.Contains([]HealthStatus{HealthHealthy, HealthDegraded, HealthUnhealthy, HealthStarting, HealthUnknown}, w)
}

// Serving reports whether requests succeed in this status.
func (w HealthStatus) Serving() bool { return w == HealthHealthy || w == HealthDegraded }

// Condition is a health status with its reason.
type Condition struct {
	Status HealthStatus `json:"well,omitempty"`
	Reason string       `json:"reason,omitempty"`
	Since  Time         `json:"since,omitzero"`

	// Well is a copy of Status in decoded values and in the state. It is never encoded.
	//
	// Deprecated: Use Status.
	Well HealthStatus `json:"-" cbor:"-"`
}

// withStatus returns the updated condition. Since changes only when the status does.
func (c Condition) withStatus(w HealthStatus, reason string, now Time) Condition {
	if c.Status != w {
		c.Since = now
	}
	c.Status, c.Reason = w, reason
	c.fillDeprecated()
	return c
}

// ReasonFinished is the health reason of a service that has exited and is not restarted; see Compose.MayFinish.
const ReasonFinished = "finished with exit code 0"

// Finished reports whether the condition is that of a finished service or replica. Its status is healthy.
func (c Condition) Finished() bool { return c.Status == HealthHealthy && c.Reason == ReasonFinished }
