//go:build faults

package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// With its default settings, Redis has a few recent changes only in memory. Behind a shell, it never receives the stop signal either.
func TestRedisKeepsUnsavedChangesThroughSnapshotsAndStops(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	harness.ImportImage(t, o.Engines[0], "redis", "redis:7.4-bookworm")
	c := harness.StartCluster(t, 1, o)
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	a.LogContainersOnFailure(t)
	harness.ChangeFiles(t, a.Dir, map[string]string{"compose.yaml": `services:
  redis:
    image: redis:7.4-bookworm
    command: [sh, -c, 'redis-server --requirepass "$$REDIS_PASSWORD"; true']
    environment: {REDIS_PASSWORD: correct-horse-battery}
    stop_grace_period: 2s
    volumes: [data:/data]
volumes: {data: {}}
`})
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	u := c.CLIUser(t, c.Nodes[0], c.Token)
	ask := func(command, want string) {
		t.Helper()
		shell := a.Command(t, "db", "shell", "shop")
		shell.Stdin = strings.NewReader(command + "\n")
		if out, err := shell.Output(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Fatalf("%s returned %q, %v; want %q", command, out, err, want)
		}
	}
	ask("SET v snapshot", "OK")
	a.CLI(t, "volume", "snapshot", "shop")
	snapshots, err := c.Client(t).Snapshots(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	number := slices.MaxFunc(snapshots.Items, func(a, b fsm.VolumeSnapshot) int { return cmp.Compare(a.Number, b.Number) }).Number
	warnings := map[string]string{"restart": "did not stop within 2s and was killed"}
	for _, commands := range [][]string{{"restart"}, {"stop", "start"}} {
		ask("SET v "+commands[0], "OK")
		for _, command := range commands {
			u.Launch(t, nil, command+" shop").Exits(t, 0, warnings[command])
		}
		ask("GET v", commands[0])
	}
	a.CLI(t, "volume", "restore", "shop", "--snapshot", fmt.Sprint(number), "--yes")
	ask("GET v", "snapshot")

	ask("SET v deleted", "OK")
	a.CLI(t, "projects", "delete", "shop", "--yes")
	a.CLI(t, "volume", "trash", "restore", "--project", "shop", "--yes")
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	ask("GET v", "deleted")
}

func TestAKilledRedisThatCannotSaveRaisesAnAlert(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	harness.ImportImage(t, o.Engines[0], "redis", "redis:7.4-bookworm")
	c := harness.StartCluster(t, 1, o)
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	harness.ChangeFiles(t, a.Dir, map[string]string{"compose.yaml": "services: {redis: {image: 'redis:7.4-bookworm', stop_grace_period: 2s, volumes: ['data:/data']}}\nvolumes: {data: {}}"})
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	a.CLI(t, "exec", "shop", "--", "sh", "-c", "redis-cli set a 1 && rm -f /data/dump.rdb && mkdir /data/dump.rdb")
	a.CLI(t, "stop", "shop")
	awaitInStatus(t, c, "shop", "may have lost the changes since its database's last save")
}
