package cmd

import (
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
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

// The stored health is healthy throughout: writes stop after the project has been read.
func TestStatusShowsBlockedWritesAndReverts(t *testing.T) {
	c := fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	failed, next, s := c.CancelUpdate(), c.Create(), c.State()
	env := respondingNode(t, func(r *http.Request) any {
		switch path := strings.TrimPrefix(r.URL.Path, "/api/"); {
		case path == "projects/shop":
			return s.Project("shop")
		case path == "deployments":
			return api.Page[*fsm.Deployment]{Items: []*fsm.Deployment{s.WithServices(s.Deployment(next))}}
		case strings.HasPrefix(path, "deployments/"):
			return s.WithServices(s.Deployment(strings.TrimPrefix(path, "deployments/")))
		case strings.HasSuffix(path, "/replication"):
			return api.Replication{Project: "shop", Service: "db", Primary: "n1", Members: []api.ReplicationMember{{Responds: true}}, Revert: s.RevertOf(c.Group())}
		case path == "repairs":
			return api.Page[*fsm.Repair]{Items: []*fsm.Repair{s.WithDeployment(&fsm.Repair{Project: "shop", Deployment: c.Workload("db").ID})}}
		}
		return errs.New(errs.NotFound, "not found")
	})
	const revert, waiting = "after deployment #2 (3 remaining): the configuration of #2 is still running on n2, n3, n1", "for service db to be reverted after deployment #2"
	for args, texts := range map[string][]string{
		"status shop":        {"unhealthy: service db: writes are blocked", "db #1 unhealthy", revert, waiting},
		"status shop --json": {`"well":"unhealthy","reason":"service db: writes are blocked"`},
		"status " + failed:   {revert},
		"status " + next:     {waiting},
		"db members shop":    {revert},
		"repairs":            {"shop/db #1"},
	} {
		code, out, problems := cmdline{args: strings.Fields(args), env: env}.run(t)
		for _, want := range texts {
			if code != cli.ExitOK || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				t.Errorf("kontiki %s exits with code %d, and does not print %q:\n%s%s", args, code, want, out, problems)
			}
		}
	}
}
