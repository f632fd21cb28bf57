package cmd

import (
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/inventory"
)

func TestReconcile(t *testing.T) {
	k := &fakeCluster{t: t, pass: api.Pass{Took: 34, Reports: map[string]inventory.Report{"n1": {}}, Silent: map[string]string{"n2": "no answer"},
		Commands: []api.PlannedCommand{{Kind: "repair.order", What: "place hello on n1", Reason: "the container has ended"}}}}
	k.run(cli.ExitOK, "reconcile --dry-run", "checked 1 node in 34ms", "! node n2", "no answer", "place hello on n1", "the container has ended", "no repairs were scheduled")
	k.run(cli.ExitOK, "reconcile", "repairs scheduled\n  next: kontiki repairs")
	k.wantAsked("POST /api/monitoring/reconcile/trigger?dry_run=true", "POST /api/monitoring/reconcile/trigger")
	k.run(cli.ExitOK, "reconcile --json", `"what":"place hello on n1"`)
	k.pass = api.Pass{}
	k.run(cli.ExitOK, "reconcile", "nothing to repair")
}

func TestStuckAndRepairs(t *testing.T) {
	k := &fakeCluster{t: t}
	k.run(cli.ExitOK, "stuck", "D1", "building", "n1 n2", "6m40s", "5m0s")
	k.asked = nil
	k.run(cli.ExitOK, "repairs --project hello --kind place --node n1 --since 1h", "hello D1", "1.3s", "the container has ended", "container:abc")
	k.wantAsked("GET /api/repairs?kind=place&limit=200&node=n1&project=hello&since=1h")
}
