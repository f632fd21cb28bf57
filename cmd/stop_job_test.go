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

func TestStoppedJobIsAwaitedAndShown(t *testing.T) {
	var finished atomic.Bool
	live := fsm.Deployment{ID: "D1", Project: "shop",
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var out any = struct{}{}
		switch r.URL.Path {
		case "/api/projects/shop", "/api/projects/shop/stop":
			out = fsm.Project{Name: "shop", Active: live.ID}
		case "/api/deployments/D1":
			out = live
		case "/api/projects/shop/start":
			out = api.QueuedDeployment{Deployment: live, Unchanged: true, StartedJobs: 1}
		case "/api/projects/shop/jobs":
			job := api.Job{Name: "cleanup", Stopped: true, Suspended: true}
			if !finished.Swap(true) {
				job.Runs = []fsm.JobRun{{Status: fsm.JobRunning}}
			}
			out = api.Jobs{Items: []api.Job{job}}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	env := map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "token"}
	for _, step := range [][2]string{
		{"stop shop cleanup", "waiting for job cleanup to finish"},
		{"status shop", "stopped; to start it, run kontiki start shop cleanup"},
		{"jobs shop", "stopped"},
		{"start shop cleanup", "Started 1 job"},
	} {
		if code, out, messages := (cmdline{args: strings.Fields(step[0]), env: env}).run(t); code != cli.ExitOK || !strings.Contains(out+messages, step[1]) {
			t.Errorf("%s: exit code %d, want %q in:\n%s%s", step[0], code, step[1], out, messages)
		}
	}
}
