package httpapi_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
)

// raftReplica is a replica backed by a Raft group, assembled as in package node.
type raftReplica struct {
	*fsm.FSM
	*cluster.Cluster
}

// newRaft returns the API on a single-node Raft group with the project app.
func newRaft(t *testing.T) *group {
	t.Helper()
	net := cluster.NewMemoryNetwork().Node("n1")
	r := raftReplica{FSM: fsm.New()}
	var err error
	r.Cluster, err = cluster.Open(cluster.Config{NodeID: "n1", ClusterID: "c1", Memory: cluster.NewMemoryStore(), Machine: r.FSM, Network: net})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Kill(); _ = net.Close() }) // the data is no longer needed
	if err := r.Bootstrap("n1"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, b := range append(fsmtest.Form(fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1"}), fsm.ProjectCreate{Name: "app"}) {
		if _, err := r.Propose(ctx, fsm.NewCommand(b, "test")); err != nil {
			t.Fatalf("%s: %v", b.Kind(), err)
		}
	}
	return newGroup(t, 1, func(d *httpapi.Deps) { d.Replica = r })
}

// A refusal is committed. A retry is marked as a replay and has the original index.
func TestARefusalIsRepeated(t *testing.T) {
	g := newRaft(t)
	first := g.ask(t, "POST", "/api/projects", `{"name":"app"}`, api.HeaderKey, "key")
	second := g.ask(t, "POST", "/api/projects", `{"name":"app"}`, api.HeaderKey, "key")
	if first.StatusCode != http.StatusConflict || second.StatusCode != http.StatusConflict {
		t.Fatalf("status %d, then %d", first.StatusCode, second.StatusCode)
	}
	if a, b := first.Header.Get(api.HeaderReplayed), second.Header.Get(api.HeaderReplayed); a != "" || b != "true" {
		t.Errorf("%s is %q, then %q", api.HeaderReplayed, a, b)
	}
	if a, b := first.Header.Get(api.HeaderIndex), second.Header.Get(api.HeaderIndex); a == "" || a != b {
		t.Errorf("%s is %q, then %q", api.HeaderIndex, a, b)
	}
}

// A refused delivery succeeds once the reason for the refusal is gone.
func TestADeliveryThatWasRefusedCanBeSentAgain(t *testing.T) {
	g := newRaft(t)
	c := g.client(t, adminSecret, 0)
	local := func(allowed bool) {
		t.Helper()
		if _, err := c.UpdateSettings(t.Context(), map[string]any{"sources": map[string]any{"local": allowed}}); err != nil {
			t.Fatal(err)
		}
	}
	local(true)
	if _, err := c.SetHook(t.Context(), "app", api.HookSet{Git: fsm.Git{URL: "file:///srv/app.git"}, Secret: hookSecret}); err != nil {
		t.Fatal(err)
	}
	body := pushBody("refs/heads/main", commitA)
	for range 3 {
		local(false)
		if status, _, e := g.deliver(t, 0, "app", body, github(body, "d")...); e.Code != errs.Policy {
			t.Fatalf("%d %+v", status, e)
		}
	}
	local(true)
	if status, made, e := g.deliver(t, 0, "app", body, github(body, "d")...); status != http.StatusAccepted || made.Deployment == "" {
		t.Errorf("%d %+v", status, e)
	}
}
