package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// fakeCluster is a cluster of n1 and n2 that returns configured responses and records requests.
type fakeCluster struct {
	t     *testing.T
	mu    sync.Mutex
	asked []string
	plans []api.DrainPlan // one per poll; the last one repeats
	pass  api.Pass
	stats api.Stats
	usage api.Usage

	removal api.PeerRemoval
	refused *errs.Error // response to a removal
	noPlan  *errs.Error // response to the request for its plan
	group   api.ClusterStatus
	upgrade api.Upgrade
	unaware *errs.Error // response of a node that does not support levels
	mirror  api.MirrorStatus
	list    api.Page[fsm.Deployment]
	logs    []api.LogLine

	project  fsm.Project // the only project
	rollback api.RollbackPlan
}

func (k *fakeCluster) env() map[string]string {
	answer := func(v func(*http.Request) any) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.asked = append(k.asked, r.Method+" "+r.URL.RequestURI())
			out := v(r)
			if e, ok := out.(*errs.Error); ok {
				w.WriteHeader(errs.Status(e.Code))
				out = api.ErrorBody{Error: api.Error{Error: *e}}
			}
			if err := json.NewEncoder(w).Encode(out); err != nil {
				k.t.Error(err)
			}
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /api/monitoring/reconcile/trigger", answer(func(*http.Request) any { return k.pass }))
	mux.HandleFunc("GET /api/monitoring/stats", answer(func(*http.Request) any { return k.stats }))
	mux.HandleFunc("GET /api/monitoring/usage", answer(func(*http.Request) any { return k.usage }))
	mux.HandleFunc("/api/cluster/upgrade", answer(func(*http.Request) any {
		if k.unaware != nil {
			return k.unaware
		}
		return k.upgrade
	}))
	mux.HandleFunc("GET /api/cluster", answer(func(*http.Request) any { return k.group }))
	mux.HandleFunc("GET /api/projects/{name}/logs", answer(func(*http.Request) any { return map[string]any{"lines": k.logs} }))
	mux.HandleFunc("GET /api/version", answer(func(*http.Request) any { return api.Version{Node: "n1", Version: "v1"} }))
	mux.HandleFunc("GET /api/mirror", answer(func(*http.Request) any { return k.mirror }))
	mux.HandleFunc("POST /api/mirror/verify", answer(func(*http.Request) any { return k.mirror.Verified.MirrorVerification }))
	mux.HandleFunc("POST /api/mirror/rebuild", answer(func(*http.Request) any { return api.MirrorRebuilt{Applied: 9, Rows: 120, Took: 1500} }))
	mux.HandleFunc("POST /api/mirror/forget", answer(func(*http.Request) any { return struct{}{} }))
	mux.HandleFunc("GET /api/deployments", answer(func(*http.Request) any { return k.list }))
	mux.HandleFunc("POST /api/deployments/{id}/cancel", answer(func(r *http.Request) any { return fsm.Deployment{ID: r.PathValue("id")} }))
	mux.HandleFunc("GET /api/monitoring/deployments/stuck", answer(func(*http.Request) any {
		return api.StuckDeployments{Items: []api.StuckDeployment{{Deployment: "D1", Project: "hello", Phase: fsm.PhaseBuilding, Attempt: 2, Nodes: []string{"n1", "n2"}, Idle: 400_000, Limit: 300_000, Times: 1}}}
	}))
	mux.HandleFunc("GET /api/repairs", answer(func(*http.Request) any {
		return api.Page[fsm.Repair]{Items: []fsm.Repair{
			{Kind: fsm.RepairPlace, Node: "n1", Project: "hello", Deployment: "D1", Reason: "the container has ended", State: fsm.StepDone, Attempt: 1, OrderedAt: 1000, FinishedAt: 2300},
			{Kind: fsm.RepairRemove, Node: "n2", Object: "container:abc", State: fsm.StepPending, Attempt: 1}}}
	}))
	mux.HandleFunc("GET /api/cluster/peers", answer(func(*http.Request) any {
		return api.Page[api.Peer]{Items: []api.Peer{{ID: "n1"}, {ID: "n2"}}}
	}))
	mux.HandleFunc("GET /api/cluster/peers/n3/removal", answer(func(*http.Request) any {
		if k.noPlan != nil {
			return k.noPlan
		}
		return k.removal
	}))
	mux.HandleFunc("GET /api/cluster/peers/n3/drain", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.DrainPlan{Node: "n3", Unchecked: k.removal.State == fsm.NodeAway}) // the client reports a failure
	})
	mux.HandleFunc("DELETE /api/cluster/peers/n3", answer(func(*http.Request) any {
		if k.refused != nil {
			return k.refused
		}
		return struct{}{}
	}))
	mux.HandleFunc("GET /api/nodes/n2/profile", func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.URL.RawQuery)) })
	mux.HandleFunc("PUT /api/nodes/{id}/log-level", answer(func(r *http.Request) any {
		if r.PathValue("id") == "n3" {
			return errs.New(errs.NotFound, "there is no node n3")
		}
		var in api.LogLevel
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			k.t.Error(err)
		}
		return in
	}))
	mux.HandleFunc("GET /api/cluster/peers/n1/drain", answer(func(*http.Request) any {
		plan := k.plans[0]
		if len(k.plans) > 1 {
			k.plans = k.plans[1:]
		}
		return plan
	}))
	mux.HandleFunc("POST /api/cluster/peers/n1/{what}", answer(func(r *http.Request) any {
		n := fsm.Node{ID: "n1", State: fsm.NodeReady, Drain: fsm.NodeDraining}
		if r.PathValue("what") == "undrain" {
			n.Drain = ""
		}
		return n
	}))
	mux.HandleFunc("GET /api/cluster/settings", answer(func(*http.Request) any { return fsm.Settings{BaseDomain: "example.org"} }))
	mux.HandleFunc("GET /api/projects/{name}", answer(func(r *http.Request) any {
		if r.PathValue("name") != k.project.Name {
			return errs.New(errs.NotFound, "no such project")
		}
		return k.project
	}))
	mux.HandleFunc("GET /api/deployments/{id}", answer(func(*http.Request) any { return k.list.Items[0] }))
	mux.HandleFunc("GET /api/projects/{name}/rollback", answer(func(*http.Request) any { return k.rollback }))
	mux.HandleFunc("POST /api/projects/{name}/rollback", answer(func(*http.Request) any { return fsm.Deployment{ID: "D2"} }))
	s := httptest.NewServer(mux)
	k.t.Cleanup(s.Close)
	return map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}
}

// run runs a command and checks its exit code and that its output contains the words.
func (k *fakeCluster) run(want int, args string, words ...string) {
	k.t.Helper()
	code, out, problems := cmdline{args: strings.Fields(args), env: k.env()}.run(k.t)
	if code != want {
		k.t.Errorf("kontiki %s: exit code %d, want %d", args, code, want)
	}
	for _, w := range words {
		if !strings.Contains(out+problems, w) {
			k.t.Errorf("kontiki %s does not print %q:\n%s%s", args, w, out, problems)
		}
	}
}

func (k *fakeCluster) wantAsked(want ...string) {
	k.t.Helper()
	if diff := cmp.Diff(want, k.asked); diff != "" {
		k.t.Error(diff)
	}
	k.asked = nil
}
