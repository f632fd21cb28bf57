package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestNodeFailoverDoesNotWaitForAServiceWhoseDatabaseIsStopped(t *testing.T) {
	for name, tt := range map[string]struct {
		attempt  int
		database fsm.HealthStatus
		fails    bool
	}{
		"stopped database": {3, fsm.HealthStopped, true},
		"second attempt":   {2, fsm.HealthStopped, false},
		"running database": {3, fsm.HealthStarting, false},
	} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			respond := func(route string, response func() any) {
				mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) {
					if err := json.NewEncoder(w).Encode(response()); err != nil {
						t.Error(err)
					}
				})
			}
			done := fsm.Failover{From: "n2", To: "n1", Snapshot: 1, Phase: fsm.FailoverComplete, FinishedAt: fsm.Now()}
			respond("GET /api/cluster/peers/n2/failover", func() any {
				return api.FailoverPlans{Items: []fsm.FailoverPlan{{Project: "shop", From: "n2", To: "n1", Snapshot: &fsm.VolumeSnapshot{Number: 1}}}}
			})
			respond("POST /api/projects/shop/failover", func() any { return done })
			respond("GET /api/projects/shop", func() any { return fsm.Project{Failover: &done} })
			respond("GET /api/replicas", func() any { return api.Replicas{Items: []api.Replica{{Service: "db", Health: tt.database}}} })
			var polls atomic.Int64
			respond("GET /api/repairs", func() any {
				if polls.Add(1) > 1 {
					return api.Page[fsm.Repair]{}
				}
				return api.Page[fsm.Repair]{Items: []fsm.Repair{{Kind: fsm.RepairPlace, Attempt: tt.attempt, Outcome: fsm.Outcome{Message: "the health check failed"}}}}
			})
			server := httptest.NewServer(mux)
			defer server.Close()
			code, out, notes := cmdline{args: []string{"node", "failover", "n2", "--yes"}, env: map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "x"}}.run(t)
			if (code != cli.ExitOK) != tt.fails || !strings.Contains(out+notes, "Project shop failed over") || strings.Contains(notes, "the health check failed") != tt.fails || (polls.Load() == 1) != tt.fails {
				t.Errorf("exit code %d after %d polls:\n%s%s", code, polls.Load(), out, notes)
			}
		})
	}
}
