package daemon

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
)

func TestOnlyFailedChecksMakeAContainerUnhealthy(t *testing.T) {
	started := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		check  container.HealthConfig
		streak int
		passed time.Duration // time of the last passed check, relative to the start; 0 for none
		paused bool          // whether another service was paused during the last check
		want   container.HealthStatus
	}{
		"paused after a passed check":         {passed: time.Second, want: container.Healthy},
		"paused before the first check":       {want: container.Starting},
		"passed only before a restart":        {passed: -time.Second, want: container.Starting},
		"fewer failures than retries":         {check: container.HealthConfig{Retries: 5}, streak: 4, passed: time.Second, want: container.Healthy},
		"as many failures as retries":         {check: container.HealthConfig{Retries: 2}, streak: 2, passed: time.Second, want: container.Unhealthy},
		"failures while a database is paused": {streak: 3, passed: time.Second, paused: true, want: container.Starting},
		"the default number of retries":       {streak: 3, want: container.Unhealthy},
		"failures in the start period":        {check: container.HealthConfig{StartPeriod: time.Hour}, streak: 3, want: container.Starting},
		"failures after a successful start":   {check: container.HealthConfig{StartPeriod: time.Hour}, streak: 3, passed: time.Second, want: container.Unhealthy},
	} {
		health := &container.Health{Status: container.Unhealthy, FailingStreak: c.streak}
		if c.passed != 0 {
			health.Log = []*container.HealthcheckResult{{Start: started.Add(c.passed)}}
		}
		state := &container.State{Running: true, StartedAt: started.Format(time.RFC3339Nano), Health: health}
		correctHealth(container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{State: state}, Config: &container.Config{Healthcheck: &c.check}}, started.Add(time.Minute),
			func(string, time.Time) bool { return c.paused })
		if health.Status != c.want {
			t.Errorf("%s: the status is %s, want %s", name, health.Status, c.want)
		}
	}
}
