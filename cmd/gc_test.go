package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/inventory"
)

func TestGCShowsWhatTheLeaderRemovesByItself(t *testing.T) {
	found := api.Garbage{Items: []api.Collected{}, Blobs: []api.UnusedBlob{{Digest: "sha256:a", Size: 3 << 20, Nodes: []string{"n1", "n2"}}},
		Zombies: map[string]map[inventory.ZombieKind]int{"n2": {inventory.ZombieContainer: 1}, "n1": {inventory.ZombieImage: 2, inventory.ZombieBuild: 3}}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/api/gc" {
			t.Errorf("it asks for %s %s", r.Method, r.URL)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // fails only if the client has disconnected
	}))
	defer s.Close()
	run := func(args ...string) string {
		t.Helper()
		code, out, problems := cmdline{args: args, env: map[string]string{"KONTIKI_SERVER": s.URL, "KONTIKI_TOKEN": "x"}}.run(t)
		if code != cli.ExitOK {
			t.Errorf("%v ends with %d:\n%s", args, code, problems)
		}
		return out + problems
	}
	messages := run("gc", "--dry-run")
	for _, want := range []string{"the leader will remove 1 unreferenced blob, freeing 6.0 MiB across all nodes", "unused resources will be removed automatically from node n1: build (3), image (2)\n",
		"unused resources will be removed automatically from node n2: container (1)\n"} {
		if !strings.Contains(messages, want) {
			t.Errorf("%q is missing from:\n%s", want, messages)
		}
	}
	if messages := run("gc"); !strings.Contains(messages, "nothing to remove") {
		t.Errorf("it prints:\n%s", messages)
	}
	var back api.Garbage
	if out := run("gc", "--dry-run", "--json"); json.Unmarshal([]byte(out), &back) != nil || len(back.Blobs) != 1 || len(back.Zombies) != 2 {
		t.Errorf("it prints %s", out)
	}
	found = api.Garbage{Items: []api.Collected{}, Unknown: "nobody leads"}
	if messages := run("gc", "--dry-run"); !strings.Contains(messages, "cannot list the orphaned resources on the nodes: nobody leads") {
		t.Errorf("it prints:\n%s", messages)
	}
}
