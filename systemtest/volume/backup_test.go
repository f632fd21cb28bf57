package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A scheduled backup includes volume data, even if the node writing it is killed. The backup is restored on a node
// without a Docker engine. When a node with an engine joins, the data is restored before the container starts, even if
// that node is killed too.
func TestScheduledBackupRestoresVolumes(t *testing.T) {
	t.Parallel()
	const written, before, after = "backup.file.written", "restore.volumes.before", "restore.volumes.after"
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{written: "kill"}) }})
	first := c.Nodes[0]
	image := harness.AppImage(t, "v1")
	spec := api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	c.AwaitStatus(t, c.DeployImage(t, "shop", image, spec), fsm.StatusActive)
	if _, err := harness.Get(first, harness.Host("shop"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	dir, to := t.TempDir(), t.TempDir()
	key := filepath.Join(dir, "key")
	public := strings.TrimSpace(string(first.Run(t, "backup", "key", key)))
	first.Arm(t, written)
	if _, err := c.Client(t).UpdateSettings(t.Context(), map[string]any{"backup_every": "24h", "backup_to": to, "backup_volumes": true, "backup_recipients": []string{public}}); err != nil {
		t.Fatal(err)
	}
	first.AwaitFired(t, written)
	harness.Await(t, "the node to be dead", 10*time.Second, func() error {
		if first.Running() {
			return errors.New("it lives")
		}
		return nil
	})
	if whole, err := filepath.Glob(filepath.Join(to, "*.age")); err != nil || len(whole) > 0 {
		t.Errorf("half a backup is taken for a whole one: %v, %v", whole, err)
	}
	first.Start(t)
	c.AwaitReady(t, first)
	var made *fsm.Backup
	harness.Await(t, "the backup", time.Minute, func() error {
		all, err := c.Client(t).Backups(t.Context())
		if made = all.Last; err == nil && made == nil {
			err = fmt.Errorf("there is %+v", all)
		}
		return err
	})
	if files, err := os.ReadDir(to); err != nil || len(files) != 1 || made.Missing > 0 {
		t.Errorf("there is %v, and %+v: %v", files, made, err)
	}
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/data/file", "kept") // the application keeps running
	if _, err := harness.Get(first, harness.Host("shop"), "/write?path=/data/file&text=damaged"); err != nil {
		t.Fatal(err)
	}
	restore := []string{"volume", "restore", "shop", filepath.Join(to, made.Name), "--identity-file", key, "--volume", "data", "--yes"}
	user := c.CLIUser(t, first, c.Token)
	harness.WantText(t, user.Refused(t, 1, restore...), "--replace")
	user.Run(t, append(restore, "--replace")...)
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/data/file", "kept")
	first.Stop(t)
	exported := first.Run(t, "volume", "export", "shop", "data", "--backup", filepath.Join(to, made.Name), "--identity-file", key)
	harness.WantText(t, string(exported), "./file", "kept")

	t.Run("given up", func(t *testing.T) {
		next, bare := restoredCluster(t, c, filepath.Join(to, made.Name), key)
		other := next.AddNode(t, filepath.Join(harness.RunDir(t), "n3"), "n3")
		next.Join(t, other)
		other.Start(t)
		next.AwaitReady(t, other)
		other.Env = append(other.Env, "KONTIKI_SERVER="+next.URL(other), "KONTIKI_TOKEN="+next.Token)
		remove := []string{"peers", "remove", bare.Name, "--yes"}
		harness.WantText(t, other.Refused(t, 1, remove...), "holds volume data", "--discard-kept-volumes")
		other.Run(t, append(remove, "--discard-kept-volumes")...)
		if p, err := next.Client(t, other).Project(t.Context(), "shop"); err != nil || len(p.Kept) > 0 {
			t.Errorf("%+v waits, %v", p.Kept, err)
		}
	})
	next, bare := restoredCluster(t, c, filepath.Join(to, made.Name), key)
	able := next.AddNode(t, filepath.Join(harness.RunDir(t), "n3"), "n3")
	next.OnDocker(t, able, "")
	able.Env = able.FaultEnv(t, map[string]string{before: "kill", after: "kill"})
	able.Arm(t, before)
	able.Arm(t, after)
	next.Join(t, able)
	for _, point := range []string{before, after} {
		able.Start(t)
		able.AwaitFired(t, point)
		<-able.Ended
	}
	able.Start(t)
	next.AwaitReady(t, able)
	harness.Await(t, "the data in the volume", 90*time.Second, func() error {
		got, err := harness.Get(able, harness.Host("shop"), "/read?path=/data/file")
		if err == nil && got != "kept" {
			err = errors.New(got)
		}
		return err
	})
	harness.Await(t, "the kept data to go", 30*time.Second, func() error {
		if _, err := os.Stat(bare.Data("kept-volumes")); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("they are there: %v", err)
		}
		return nil
	})
}

// restoredCluster restores a backup as a new cluster on a node without a Docker engine.
func restoredCluster(t *testing.T, c *harness.Cluster, backup, key string) (*harness.Cluster, *harness.Node) {
	t.Helper()
	next := &harness.Cluster{ID: c.ID, Token: c.Token}
	t.Cleanup(func() { next.End(t) })
	bare := next.AddNode(t, filepath.Join(harness.RunDir(t), "n2"), "n2")
	bare.Run(t, append([]string{"restore", backup, "--identity-file", key}, bare.Flags()...)...)
	bare.Start(t)
	next.AwaitReady(t, bare)
	return next, bare
}
