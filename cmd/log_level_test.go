package cmd

import (
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestLogLevel(t *testing.T) {
	k := &fakeCluster{t: t}
	k.run(cli.ExitOK, "log-level debug --for 10m", "n1", "n2", "debug", "10m0s")
	k.wantAsked("GET /api/cluster/peers", "PUT /api/nodes/n1/log-level", "PUT /api/nodes/n2/log-level")
	k.run(cli.ExitOK, "log-level info --node n2", "until restart")
	k.run(cli.ExitNotFound, "log-level info --node n3,n1", "unchanged", "there is no node n3", "n1")
	k.run(cli.ExitUsage, "log-level loud", `invalid argument "loud"`)
	k.run(cli.ExitUsage, "log-level info --for -1m", "invalid --for -1m0s")
}
