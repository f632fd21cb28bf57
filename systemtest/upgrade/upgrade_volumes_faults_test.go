//go:build faults

package upgrade

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// tickJob is a scheduled job for the ledger. Without arguments, cat only exits.
const tickJob = `
jobs:
  tick:
    image: ${IMAGE}
    command: cat
    triggers:
      schedule:
        - {cron: "*/10 * * * * *"}
`

// A Compose application with a migration, a scheduled job and snapshots in S3 goes through a rolling upgrade from the first
// release that has them. Its containers keep running, and its job and snapshots work with every mix of versions. Afterwards it
// is redeployed, and restored from a snapshot that the release created.
func TestUpgradeKeepsServicesJobsAndSnapshots(t *testing.T) {
	old := released.Third.Binary(t) // the build may download modules, which it cannot do in the namespace
	if !harness.InNamespace(t) {
		return
	}
	c, _ := harness.StartHosts(t, harness.Options{Binary: old, Settings: harness.SlowNodeAway})
	owner := c.Nodes[1] // upgraded in the middle, so that each version copies the other's snapshots
	c.StoreSnapshotsInS3(t, dockertest.LANGateway.String())
	shop := harness.NewLedger(c, "shop", owner)
	shop.Extra = tickJob
	shop.Release(t, harness.NoFault(owner))
	inDB := func(path string) string { return "/fetch?from=db:8080&path=" + url.QueryEscape(path) }

	containers := func() (ids []string) {
		for i := range c.Nodes {
			for _, x := range c.Owned(t, i, "kontiki.role=app") {
				if x.State == "running" {
					ids = append(ids, x.ID)
				}
			}
		}
		return slices.Sorted(slices.Values(ids))
	}
	before := containers()
	_, db := shop.Instance(t, "db")
	var lastRun fsm.JobRun
	works := func(note string) fsm.VolumeSnapshot {
		t.Helper()
		c.AwaitServing(t, harness.Host(shop.Project), "/", shop.Version)
		c.AwaitServing(t, harness.Host(shop.Project), inDB("/write?path=/data/note&text="+note), "")
		c.CLI(t, owner, "volume", "snapshot", shop.Project, "--max-pause", "1m")
		snapshot, since := c.AwaitS3(t, shop.Project), fsm.Now()
		harness.Await(t, "the job runs again", time.Minute, func() error {
			run := c.AwaitRun(t, shop.Project, "tick", fsm.JobSucceeded)
			if run.ScheduledAt < since || run.Number <= lastRun.Number {
				return fmt.Errorf("its last run is %+v, after %+v", run, lastRun)
			}
			lastRun = run
			return nil
		})
		if _, now := shop.Instance(t, "db"); now != db {
			t.Fatalf("%s: the database was restarted", note)
		}
		if now := containers(); !slices.Equal(now, before) {
			t.Fatalf("%s: the containers are %v, were %v", note, now, before)
		}
		c.AwaitEqual(t)
		return snapshot
	}

	first, migrations := works("released"), shop.Migrations
	for _, n := range c.Nodes {
		n.Stop(t)
		n.Binary = ""
		n.Start(t)
		c.AwaitReady(t, n)
		c.AwaitMembers(t)
		works("upgraded-" + n.Name)
	}
	c.CLI(t, owner, "upgrade", "--finish")
	wantLevel(t, c.Cluster, fsm.LevelNewest)
	works("finished")

	shop.Release(t, harness.NoFault(owner))
	c.AwaitServing(t, harness.Host(shop.Project), "/", shop.Version)
	c.AwaitServing(t, harness.Host(shop.Project), inDB("/read?path=/data/migrations"), shop.Migrations)
	c.AwaitServing(t, harness.Host(shop.Project), inDB("/read?path=/data/note"), "finished")

	c.CLI(t, owner, "volume", "restore", shop.Project, "--snapshot", fmt.Sprint(first.Number), "--yes")
	c.AwaitServing(t, harness.Host(shop.Project), inDB("/read?path=/data/migrations"), migrations)
	c.AwaitServing(t, harness.Host(shop.Project), inDB("/read?path=/data/note"), "released")
	c.AwaitEqual(t)
}

// This version restores a lost cluster from a backup and a bucket that the release wrote. Only the bucket has the newest data.
func TestReleasedSnapshotsInS3AreRestored(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Binary: released.Third.Binary(t), Engines: harness.SharedEngine[:1]})
	n := c.Nodes[0]
	c.StoreSnapshotsInS3(t, "127.0.0.1")
	c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "one"), api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/write?path=/data/note&text=backup", "")
	backup := c.BackUp(t)
	c.AwaitServing(t, harness.Host("shop"), "/write?path=/data/note&text=snapshot", "")
	c.CLI(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	c.AwaitS3(t, "shop")
	c.AwaitServing(t, harness.Host("shop"), "/write?path=/data/note&text=lost", "")
	n.Kill(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, c.Containers(t, "kontiki.node="+n.Name)...)...)

	c, n = c.RestoredOnDocker(t, backup[0], backup[1:]...)
	harness.Await(t, "the restored project serves its data", 2*time.Minute, func() error {
		got, err := harness.Get(n, harness.Host("shop"), "/read?path=/data/note")
		if err == nil && got != "snapshot" {
			t.Fatalf("the volume has the data %q, want that of the snapshot", got)
		}
		return err
	})
	c.CLI(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	c.AwaitS3(t, "shop")
}
