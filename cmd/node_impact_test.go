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

// printed runs a command on an 80-column terminal against a server that returns one response for one path.
func printed(t *testing.T, path string, response any, args ...string) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Error(err)
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	code, out, notes := cmdline{args: args, screen: true, env: map[string]string{"KONTIKI_SERVER": server.URL, "KONTIKI_TOKEN": "x", "NO_COLOR": "1"}}.run(t)
	if code != cli.ExitOK {
		t.Fatalf("kontiki %v: exit code %d: %s", args, code, notes)
	}
	return out + notes
}

// sampleVolumes returns a volume whose newest snapshot has not been copied yet, and a volume without snapshots.
func sampleVolumes() []api.Volume {
	const hour = 3_600_000
	snapshot := func(number uint64, hours fsm.Time, copies ...string) *fsm.VolumeSnapshot {
		at := fsm.Now() - hours*hour - hour/2
		return &fsm.VolumeSnapshot{Number: number, Node: "n2", CreatedAt: at, TakenAt: at, Copies: copies}
	}
	return []api.Volume{
		{Project: "shop", Services: []string{"db"}, Name: "data", Node: "n2", Path: "/var/lib/postgresql/data", Status: api.VolumeInUse, Needed: true, Size: 650 << 20,
			Snapshot: snapshot(12, 1, "n2"), ReplicatedSnapshot: snapshot(11, 2, "n1", "n2", "n3")},
		{Project: "wiki", Name: "pages", Node: "n2", Path: "/data", Status: api.VolumeInUse, Needed: true}}
}

func TestNodeImpactOutput(t *testing.T) {
	impact := api.NodeImpact{Node: "n2", Quorum: api.QuorumImpact{Holds: true, Voters: 3, Remaining: 2, Required: 2, Leader: true}, Volumes: sampleVolumes(),
		Services: []api.ServiceImpact{
			{Project: "shop", Service: "search", Outcome: api.OutcomeDown, Reason: "no node fits (n1: too little unreserved memory; n3: drained)"},
			{Project: "wiki", Outcome: api.OutcomeDown, Reason: "its volumes are on n2"},
			{Project: "shop", Service: "db", Outcome: api.OutcomeFailover, To: []string{"n1"}, After: 150_000},
			{Project: "shop", Service: "web", Preview: 7, Outcome: api.OutcomeRescheduled, Remaining: []string{"n1"}, To: []string{"n3"}, After: 30_000}},
		FailedDeployments: []api.DeploymentImpact{{Project: "wiki", Number: 4, Reason: "node n2 has the project's volumes and is lost"}}}
	archived := sampleVolumes()[0]
	archived.Name, archived.WALArchived = "pg", true
	impact.Volumes = append(impact.Volumes, archived)
	const path = "/api/cluster/peers/n2/impact"
	golden(t, "node-impact.txt", printed(t, path, impact, "node", "impact", "n2"))
	var decoded api.NodeImpact
	if err := json.NewDecoder(strings.NewReader(printed(t, path, impact, "node", "impact", "n2", "--json"))).Decode(&decoded); err != nil || decoded.Quorum != impact.Quorum {
		t.Errorf("--json prints %+v: %v", decoded, err)
	}
}

func TestVolumeListOfAllProjects(t *testing.T) {
	golden(t, "volume-list.txt", printed(t, "/api/volumes", api.Volumes{Items: sampleVolumes()}, "volume", "list"))
}
