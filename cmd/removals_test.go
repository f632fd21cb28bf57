package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// withHeldRemovals starts a fake two-node cluster in which removals on n1 await confirmation. confirmed records the confirmations
// it receives.
func withHeldRemovals(t *testing.T) (env map[string]string, confirmed *[]api.RemovalsConfirm) {
	t.Helper()
	confirmed = new([]api.RemovalsConfirm)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/cluster", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.ClusterStatus{ID: "c1", Leader: "n1", Peers: []api.Peer{
			{ID: "n1", Removals: fsm.HeldRemovals{Held: 6, Of: 7}}, {ID: "n2"}}})
	})
	mux.HandleFunc("GET /api/monitoring/health", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.MonitoringHealth{Status: api.HealthDegraded, Alerts: []api.Alert{{Severity: api.SeverityWarning, Kind: "removals_held", Object: "n1",
			Message: "node n1 has many objects that the cluster does not know: 6 of 7", Hint: "if they may go: kontiki removals --confirm n1"}}})
	})
	mux.HandleFunc("POST /api/cluster/peers/n1/removals", func(w http.ResponseWriter, r *http.Request) {
		var in api.RemovalsConfirm
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		*confirmed = append(*confirmed, in)
		_ = json.NewEncoder(w).Encode(in)
	})
	mux.HandleFunc("POST /api/monitoring/reconcile/trigger", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("dry_run") != "true" {
			t.Error("a look at what is held back orders something")
		}
		pass := api.Pass{Held: []api.HeldRemoval{{Node: "n1", Object: "release:D1", Project: "shop", Deployment: "D1"}, {Node: "n2", Object: "sha256:other"}}}
		for range 20 { // as many as a prompt lists
			pass.Held = append(pass.Held, api.HeldRemoval{Node: "n1", Object: "sha256:abc", Bytes: 2048})
		}
		_ = json.NewEncoder(w).Encode(pass)
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}, confirmed
}

func TestStatusRaisesTheAlert(t *testing.T) {
	env, _ := withHeldRemovals(t)
	code, out, problems := cmdline{args: []string{"status"}, env: env}.run(t)
	if code != cli.ExitOK || !strings.Contains(out, "warning: node n1 has many objects that the cluster does not know: 6 of 7") || !strings.Contains(out, "kontiki removals --confirm n1") ||
		strings.Contains(out, "node n2 would") || !strings.Contains(out, "degraded") {
		t.Errorf("exit code %d\n%s%s", code, out, problems)
	}
}

func TestRemovalsAreConfirmed(t *testing.T) {
	env, confirmed := withHeldRemovals(t)
	run := func(args ...string) (int, string, string) {
		return cmdline{args: append([]string{"removals"}, args...), env: env}.run(t)
	}
	code, out, problems := run()
	if code != cli.ExitOK || strings.Contains(out, "n2") {
		t.Errorf("the list, exit code %d\n%s%s", code, out, problems)
	}
	for _, want := range []string{"n1    release:D1  -        shop     D1", "n1    sha256:abc  2.0 KiB  -        -"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in\n%s", want, out)
		}
	}
	if code, out, _ := run("--json"); code != cli.ExitOK || !strings.Contains(out, `{"items":[{"id":"n1"`) || !strings.Contains(out, `"objects":[{"node":"n1","object":"release:D1"`) {
		t.Errorf("as JSON, exit code %d: %s", code, out)
	}
	if code, _, problems := run("--confirm", "n1"); code != cli.ExitUsage || !strings.Contains(problems, "--yes") || !strings.Contains(problems, "  release:D1  -  shop  D1\n") ||
		!strings.Contains(problems, "and 1 more: kontiki removals") {
		t.Errorf("with nobody to ask, exit code %d: %s", code, problems)
	}
	if code, _, problems := run("--confirm", "n2", "--yes"); code == cli.ExitOK || !strings.Contains(problems, `no removals on node "n2" require confirmation`) {
		t.Errorf("a node that holds nothing back, exit code %d: %s", code, problems)
	}
	if len(*confirmed) != 0 {
		t.Fatalf("confirmed without a word: %v", *confirmed)
	}
	if code, _, problems := run("--confirm", "n1", "--yes"); code != cli.ExitOK || len(*confirmed) != 1 || (*confirmed)[0].Count != 6 {
		t.Errorf("exit code %d, confirmed %v: %s", code, *confirmed, problems)
	}
}
