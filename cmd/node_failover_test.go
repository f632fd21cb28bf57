package cmd

import (
	"encoding/json"
	"errors"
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
				return api.Page[fsm.Repair]{Items: []fsm.Repair{{Kind: fsm.RepairPlace, Attempt: tt.attempt, Message: "the health check failed"}}}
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

func TestNodeFailoverFailsIfItLeavesOutArchivedCommits(t *testing.T) {
	const snapshot, gap, last, began fsm.Time = 1.7e12, 1.7e12 + 10_000, 1.7e12 + 20_123, 1.7e12 + 60_000
	for name, tt := range map[string]struct {
		replay   fsm.Replay
		archived fsm.Time
		code     int
		want     string
	}{
		"complete":        {fsm.Replay{Until: last}, last, cli.ExitOK, "was rolled forward"},
		"no later commit": {fsm.Replay{}, snapshot, cli.ExitOK, "no later commit"},
		"failed":          {fsm.Replay{Error: "no intact copy"}, last, 1, "kontiki db restore shop orders --at 2023-11-14T22:13:40.123Z --switch"},
		"gap":             {fsm.Replay{Until: gap, Error: "the WAL archive has a gap"}, gap, 1, "kontiki db restore shop orders --at TIME --switch"},
		"second database": {fsm.Replay{Error: "no intact copy"}, last, 1, "kontiki db restore shop orders --at 2023"},
	} {
		t.Run(name, func(t *testing.T) {
			tt.replay.Volume = "data"
			done := fsm.Failover{From: "n2", To: "n1", Snapshot: 1, SnapshotAt: snapshot, CreatedAt: began, Phase: fsm.FailoverComplete, Replays: []fsm.Replay{tt.replay}}
			if name == "second database" {
				done.Replays = []fsm.Replay{{Volume: "events", Error: "no intact copy"}, tt.replay}
			}
			plan := fsm.FailoverPlan{Project: "shop", From: "n2", To: "n1", Snapshot: &fsm.VolumeSnapshot{Number: 1}, Replays: []fsm.Replay{{Volume: "data"}}}
			mux := http.NewServeMux()
			for route, response := range map[string]any{
				"GET /api/cluster/peers/n2/failover": api.FailoverPlans{Items: []fsm.FailoverPlan{plan}},
				"POST /api/projects/shop/failover":   done,
				"GET /api/projects/shop":             fsm.Project{Failover: &done},
				"GET /api/repairs":                   api.Page[fsm.Repair]{},
				"GET /api/projects/shop/databases": api.Databases{Items: []api.Database{{Service: "events", Mode: fsm.PostgresArchived, Volumes: []string{"events"}},
					{Service: "orders", Mode: fsm.PostgresArchived, Volumes: []string{"data"}}}},
				"GET /api/projects/shop/databases/{service}/status": api.DatabaseStatus{Recovery: &api.DatabaseRecovery{Ranges: []api.TimeRange{{From: snapshot, Until: tt.archived}, {From: began + 1000, Until: began + 2000}}}},
			} {
				mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) {
					if err := json.NewEncoder(w).Encode(response); err != nil {
						t.Error(err)
					}
				})
			}
			server := httptest.NewServer(mux)
			defer server.Close()
			code, out, notes := cmdline{args: []string{"node", "failover", "n2", "--yes"}, env: map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "x"}}.run(t)
			if code != tt.code || !strings.Contains(out+notes, "Project shop failed over") || !strings.Contains(out+notes, tt.want) {
				t.Errorf("exit code %d, want %d and %q:\n%s%s", code, tt.code, tt.want, out, notes)
			}
		})
	}
}

func TestNodeFailoverDoesNotReportAnotherFailoverAsItsOwn(t *testing.T) {
	responses := map[string]any{
		"/api/cluster/peers/n2/failover": api.FailoverPlans{Items: []fsm.FailoverPlan{{Project: "shop", From: "n2", To: "n1", Snapshot: &fsm.VolumeSnapshot{Number: 1}}}},
		"/api/projects/shop/failover":    fsm.Failover{ID: "first", From: "n2"},
		"/api/projects/shop":             fsm.Project{Failover: &fsm.Failover{ID: "second", From: "n3", Phase: fsm.FailoverComplete}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewEncoder(w).Encode(responses[r.URL.Path]); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	code, out, notes := cmdline{args: []string{"node", "failover", "n2", "--yes"}, env: map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "x"}}.run(t)
	if code == cli.ExitOK || strings.Contains(out+notes, "failed over") || !strings.Contains(notes, "is unknown") {
		t.Errorf("exit code %d:\n%s%s", code, out, notes)
	}
}

func TestNodeFailoverUsesASnapshotThatArrivesDuringItsWait(t *testing.T) {
	var plans, requested atomic.Uint64
	done := fsm.Failover{From: "n2", To: "n1", Snapshot: 2, Phase: fsm.FailoverComplete}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch out := json.NewEncoder(w); r.URL.Path {
		case "/api/cluster/peers/n2/failover":
			err = out.Encode(api.FailoverPlans{Wait: 1, Items: []fsm.FailoverPlan{{Project: "shop", From: "n2", To: "n1", Snapshot: &fsm.VolumeSnapshot{Number: plans.Add(1)}}}})
		case "/api/projects/shop/failover":
			var in api.StartFailover
			err = errors.Join(json.NewDecoder(r.Body).Decode(&in), out.Encode(done))
			requested.Store(in.Snapshot)
		default:
			err = out.Encode(fsm.Project{Failover: &done})
		}
		if err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	code, out, notes := cmdline{args: []string{"node", "failover", "n2", "--yes"}, env: map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "x"}}.run(t)
	if code != cli.ExitOK || requested.Load() != 2 {
		t.Errorf("exit code %d after a request for snapshot %d:\n%s%s", code, requested.Load(), out, notes)
	}
}
