package cmd

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/buildinfo"
)

func TestUpgrade(t *testing.T) {
	k := &fakeCluster{t: t, upgrade: api.Upgrade{Level: 1, Newest: 2, Nodes: []api.UpgradingNode{
		{ID: "n1", Version: "v2", Level: 2, Ready: 300_000, Lacks: api.LacksTime}, {ID: "n2", Version: buildinfo.Commits["0.1.0"], Level: 1, Ready: 900_000, Lacks: api.LacksUpdate}, {ID: "n3", Lacks: api.LacksContact}}}}
	k.run(cli.ExitOK, "upgrade", "2, once every node is upgraded", "v2", "0.1.0+", "5m0s", "its upgrade", "a response", "Keep the data")
	k.upgrade.Next, k.upgrade.In = 2, 60_000
	k.run(cli.ExitOK, "upgrade", "level 2 will be enabled in 1m0s", "kontiki upgrade --finish")
	k.run(cli.ExitOK, "upgrade --json", `"next":2`, `"version":"`+buildinfo.Commits["0.1.0"]+`"`)
	k.wantAsked("GET /api/cluster/upgrade", "GET /api/cluster/upgrade", "GET /api/cluster/upgrade")
	k.upgrade = api.Upgrade{Level: 2, Newest: 2}
	k.run(cli.ExitOK, "upgrade --finish", "2", "none")
	k.wantAsked("POST /api/cluster/upgrade")
	k.unaware = errs.New(errs.NotFound, "there is nothing at /api/cluster/upgrade")
	k.run(cli.ExitFailed, "upgrade", "node n1 runs kontiki v1", "upgrade kontiki on n1")
}

// Without a local node, the check queries the cluster that the CLI is configured to use.
func TestUpgradeCheckWithoutALocalNode(t *testing.T) {
	k := &fakeCluster{t: t, group: api.ClusterStatus{Leader: "n1", Peers: []api.Peer{
		{ID: "n1", APIAddr: "n1:7400", Role: api.RoleLeader, Reachable: true},
		{ID: "n2", APIAddr: "n2:7400", Role: api.RoleFollower, Reachable: true}}}}
	k.group.ID, k.group.Upgrade.Level = "C", 6
	k.run(cli.ExitOK, "upgrade --check", "cluster C can be upgraded", "the cluster is at feature level 6", "https://n2:7400/readyz?for=writes")
	k.run(cli.ExitOK, "upgrade --check --json", `"order":[{"node":"n2"`)
	k.group.Upgrade.Level = fsm.LevelNewest + 1
	k.run(cli.ExitFailed, "upgrade --check", "cannot be upgraded", "install a version that supports this feature level")
	k.run(cli.ExitUsage, "upgrade --installed", "--previous")
}

// Scripts read the JSON, which keeps the commit that an older node reports. In tables, the version stays one word.
func TestVersionOfAnOlderNode(t *testing.T) {
	commit := buildinfo.Commits["0.3.0"]
	env := respondingNode(t, func(r *http.Request) any {
		if r.URL.Path == "/api/version" {
			return api.Version{Node: "n1", Version: commit}
		}
		return api.Page[api.Peer]{Items: []api.Peer{{ID: "n1", Version: commit}}}
	})
	for _, command := range []string{"version", "peers"} {
		if _, out, _ := (cmdline{args: []string{command}, env: env}).run(t); !slices.Contains(strings.Fields(out), "0.3.0+"+commit) {
			t.Errorf("kontiki %s prints\n%s", command, out)
		}
		if _, out, _ := (cmdline{args: []string{command, "--json"}, env: env}).run(t); !strings.Contains(out, `"version":"`+commit+`"`) {
			t.Errorf("kontiki %s --json prints\n%s", command, out)
		}
	}
}
