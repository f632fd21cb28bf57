package docker

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
)

// defaultHealthRetries is the engine's number of retries for a health check that sets none.
const defaultHealthRetries = 3

// correctHealth replaces a health status that is the result of a pause with the status that the container's checks have earned.
//
// The engine marks a container unhealthy when it is paused, and leaves it so until a check passes, which is at least one interval
// after it has resumed. In the meantime it also counts the failures in the start period.
//
// Checks also fail while a service that the container depends on is paused, on any node. If the last one overlapped such a pause, as
// pausedSince reports, the status becomes starting, so that checkOwn runs the check again.
func correctHealth(c container.InspectResponse, now time.Time, pausedSince func(project string, since time.Time) bool) {
	h, check := c.State.Health, c.Config.Healthcheck
	if h == nil || check == nil || h.Status != container.Unhealthy || !c.State.Running || c.State.Restarting {
		return
	}
	started, _ := time.Parse(time.RFC3339Nano, c.State.StartedAt) // a running container has a start time
	passed := slices.ContainsFunc(h.Log, func(r *container.HealthcheckResult) bool { return r.ExitCode == 0 && r.Start.After(started) })
	switch failed := h.FailingStreak >= cmp.Or(check.Retries, defaultHealthRetries); {
	case !failed && passed:
		h.Status = container.Healthy
	case !failed, !passed && now.Sub(started) < check.StartPeriod, len(h.Log) > 0 && pausedSince(c.Config.Labels[labelProject], h.Log[len(h.Log)-1].Start):
		h.Status = container.Starting
	}
}
