package cmd

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestStatsShowUnknownValues(t *testing.T) {
	stuck := 1
	k := &fakeCluster{t: t, stats: api.Stats{Leader: "n1", Term: 3, Lag: map[string]uint64{"n2": 4, "n1": 0}, Containers: &api.ContainerStats{Total: 3, Healthy: 2, Stopped: 1, Restarts: 1},
		Zombies: map[string]int{"container": 2}, Projects: map[fsm.HealthStatus]int{fsm.HealthHealthy: 2}, Pass: &api.PassInfo{At: fsm.Now(), Took: 12, Passes: 1, Errors: []string{"n3 did not answer"}},
		Deployments: api.DeploymentStats{Stuck: &stuck, ByStatus: map[fsm.Status]int{fsm.StatusActive: 2}, LastHour: api.OutcomeStats{Succeeded: 3, Failed: 1, SuccessRate: .75, MeanDuration: 1500}},
		Silent:      map[string]string{"n3": "no answer"}}}
	k.run(cli.ExitOK, "stats", "n1, term 3", "n1 0, n2 4", "3 total: 2 healthy, 0 unhealthy, 1 stopped; restarted 1 time", "container 2", "3 succeeded, 1 failed (75% success rate), average duration 1.5s",
		"none finished", "took 12ms", "n3 did not answer", "node n3: no answer")
	k.run(cli.ExitOK, "stats --json", `"stuck":1`)
	k.stats = api.Stats{Unknown: "there is no leader"}
	code, out, _ := cmdline{args: []string{"stats"}, env: k.env()}.run(t)
	if code != cli.ExitOK || strings.Count(out, "unknown: there is no leader") != 4 {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}
