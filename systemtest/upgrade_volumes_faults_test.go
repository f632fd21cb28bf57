//go:build faults

package systemtest

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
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
	if !inNamespace(t) {
		return
	}
	c, _ := startHosts(t, options{binary: old, settings: slowNodeAway})
	owner := c.nodes[1] // upgraded in the middle, so that each version copies the other's snapshots
	c.storeSnapshotsInS3(t, dockertest.LANGateway.String())
	shop := newLedger(c, "shop", owner)
	shop.extra = tickJob
	shop.release(t, noFault(owner))
	inDB := func(path string) string { return "/fetch?from=db:8080&path=" + url.QueryEscape(path) }

	containers := func() (ids []string) {
		for i := range c.nodes {
			for _, x := range c.owned(t, i, "kontiki.role=app") {
				if x.State == "running" {
					ids = append(ids, x.ID)
				}
			}
		}
		return slices.Sorted(slices.Values(ids))
	}
	before := containers()
	_, db := shop.instance(t, "db")
	var lastRun fsm.JobRun
	works := func(note string) fsm.VolumeSnapshot {
		t.Helper()
		c.serves(t, host(shop.project), "/", shop.version)
		c.serves(t, host(shop.project), inDB("/write?path=/data/note&text="+note), "")
		c.kontiki(t, owner, "volume", "snapshot", shop.project, "--max-pause", "1m")
		snapshot, since := c.awaitS3(t, shop.project), fsm.Now()
		await(t, "the job runs again", time.Minute, func() error {
			run := c.awaitRun(t, shop.project, "tick", fsm.JobSucceeded)
			if run.ScheduledAt < since || run.Number <= lastRun.Number {
				return fmt.Errorf("its last run is %+v, after %+v", run, lastRun)
			}
			lastRun = run
			return nil
		})
		if _, now := shop.instance(t, "db"); now != db {
			t.Fatalf("%s: the database was restarted", note)
		}
		if now := containers(); !slices.Equal(now, before) {
			t.Fatalf("%s: the containers are %v, were %v", note, now, before)
		}
		c.awaitEqual(t)
		return snapshot
	}

	first, migrations := works("released"), shop.migrations
	for _, n := range c.nodes {
		n.stop(t)
		n.binary = ""
		n.start(t)
		c.awaitReady(t, n)
		c.awaitMembers(t)
		works("upgraded-" + n.name)
	}
	c.kontiki(t, owner, "upgrade", "--finish")
	c.wantLevel(t, fsm.LevelNewest)
	works("finished")

	shop.release(t, noFault(owner))
	c.serves(t, host(shop.project), "/", shop.version)
	c.serves(t, host(shop.project), inDB("/read?path=/data/migrations"), shop.migrations)
	c.serves(t, host(shop.project), inDB("/read?path=/data/note"), "finished")

	c.kontiki(t, owner, "volume", "restore", shop.project, "--snapshot", fmt.Sprint(first.Number), "--yes")
	c.serves(t, host(shop.project), inDB("/read?path=/data/migrations"), migrations)
	c.serves(t, host(shop.project), inDB("/read?path=/data/note"), "released")
	c.awaitEqual(t)
}

// This version restores a lost cluster from a backup and a bucket that the release wrote. Only the bucket has the newest data.
func TestReleasedSnapshotsInS3AreRestored(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{binary: released.Third.Binary(t), engines: machine[:1]})
	n := c.nodes[0]
	c.storeSnapshotsInS3(t, "127.0.0.1")
	c.ends(t, c.image(t, "shop", appImage(t, "one"), api.Spec{Health: quick(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
	c.serves(t, host("shop"), "/write?path=/data/note&text=backup", "")
	backup := c.backUp(t)
	c.serves(t, host("shop"), "/write?path=/data/note&text=snapshot", "")
	c.kontiki(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	c.awaitS3(t, "shop")
	c.serves(t, host("shop"), "/write?path=/data/note&text=lost", "")
	n.kill(t)
	dockerWords(t, append([]string{"rm", "-f"}, c.containers(t, "kontiki.node="+n.name)...)...)

	c, n = c.restoredOnDocker(t, backup[0], backup[1:]...)
	await(t, "the restored project serves its data", 2*time.Minute, func() error {
		got, err := get(n, host("shop"), "/read?path=/data/note")
		if err == nil && got != "snapshot" {
			t.Fatalf("the volume has the data %q, want that of the snapshot", got)
		}
		return err
	})
	c.kontiki(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	c.awaitS3(t, "shop")
}
