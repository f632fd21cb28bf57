package cmd

import (
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

func TestUsage(t *testing.T) {
	value := func(v float64) *float64 { return &v }
	k := &fakeCluster{t: t, usage: api.Usage{
		Nodes: []api.NodeUsage{{Node: "n1", CPU: api.Measured{Now: value(31.4), Max: value(80)}, Memory: api.Measured{Now: value(3 << 30), Max: value(4 << 30), Limit: 16 << 30}}},
		Containers: []api.ContainerUsage{
			{Project: "blog", Node: "n1", Container: "0123456789abcdef"},
			{Project: "shop", Node: "n1", Container: "fedcba9876543210", CPU: api.Measured{Now: value(0.4), Max: value(130)}, Memory: api.Measured{Now: value(100 << 20), Max: value(200 << 20), Limit: 512 << 20}}},
		Unknown: map[string]string{"n2": "it does not answer"},
	}}
	k.run(cli.ExitOK, "usage",
		"NODE  CPU   HIGHEST  MEMORY   HIGHEST  LIMIT\nn1    31 %  80 %     3.0 GiB  4.0 GiB  16.0 GiB\n",
		"PROJECT  NODE  CONTAINER     CPU  HIGHEST  MEMORY     HIGHEST    LIMIT\nshop     n1    fedcba987654  0 %  130 %    100.0 MiB  200.0 MiB  512.0 MiB\nblog     n1    0123456789ab  ?    ?        ?          ?          -\n",
		"no usage data for node n2: it does not answer")
	k.run(cli.ExitOK, "usage shop --node n1 --json", `"max":130`)
	k.run(cli.ExitUsage, "usage shop blog")
	k.wantAsked("GET /api/monitoring/usage", "GET /api/monitoring/usage?node=n1&project=shop")
}
