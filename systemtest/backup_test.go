package systemtest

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
)

// A scheduled backup includes volume data, even if the node writing it is killed. The backup is restored on a node
// without a Docker engine. When a node with an engine joins, the data is restored before the container starts, even if
// that node is killed too.
func TestScheduledBackupRestoresVolumes(t *testing.T) {
	t.Parallel()
	const written, before, after = "backup.file.written", "restore.volumes.before", "restore.volumes.after"
	c := startCluster(t, 1, options{engines: machine[:1], env: func(n *node) []string { return n.faultEnv(t, map[string]string{written: "kill"}) }})
	first := c.nodes[0]
	image := appImage(t, "v1")
	spec := api.Spec{Health: quick(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	c.ends(t, c.image(t, "shop", image, spec), fsm.StatusActive)
	if _, err := get(first, host("shop"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	dir, to := t.TempDir(), t.TempDir()
	key := filepath.Join(dir, "key")
	public := strings.TrimSpace(string(first.run(t, "backup", "key", key)))
	first.arm(t, written)
	if _, err := c.client(t).UpdateSettings(t.Context(), map[string]any{"backup_every": "24h", "backup_to": to, "backup_volumes": true, "backup_recipients": []string{public}}); err != nil {
		t.Fatal(err)
	}
	first.awaitFired(t, written)
	await(t, "the node to be dead", 10*time.Second, func() error {
		if first.alive() {
			return errors.New("it lives")
		}
		return nil
	})
	if whole, err := filepath.Glob(filepath.Join(to, "*.age")); err != nil || len(whole) > 0 {
		t.Errorf("half a backup is taken for a whole one: %v, %v", whole, err)
	}
	first.start(t)
	c.awaitReady(t, first)
	var made *fsm.Backup
	await(t, "the backup", time.Minute, func() error {
		all, err := c.client(t).Backups(t.Context())
		if made = all.Last; err == nil && made == nil {
			err = fmt.Errorf("there is %+v", all)
		}
		return err
	})
	if files, err := os.ReadDir(to); err != nil || len(files) != 1 || made.Missing > 0 {
		t.Errorf("there is %v, and %+v: %v", files, made, err)
	}
	c.serves(t, host("shop"), "/read?path=/data/file", "kept") // the application keeps running
	first.stop(t)

	t.Run("given up", func(t *testing.T) {
		next, bare := c.restored(t, filepath.Join(to, made.Name), key)
		other := next.addNode(t, filepath.Join(runDir(t), "n3"), "n3")
		next.join(t, other)
		other.start(t)
		next.awaitReady(t, other)
		other.env = append(other.env, "KONTIKI_SERVER="+next.url(other), "KONTIKI_TOKEN="+next.token)
		remove := []string{"peers", "remove", bare.name, "--yes"}
		wantText(t, other.refused(t, 1, remove...), "holds volume data", "--discard-kept-volumes")
		other.run(t, append(remove, "--discard-kept-volumes")...)
		if p, err := next.client(t, other).Project(t.Context(), "shop"); err != nil || len(p.Kept) > 0 {
			t.Errorf("%+v waits, %v", p.Kept, err)
		}
	})
	next, bare := c.restored(t, filepath.Join(to, made.Name), key)
	able := next.addNode(t, filepath.Join(runDir(t), "n3"), "n3")
	next.onDocker(t, able, "")
	able.env = able.faultEnv(t, map[string]string{before: "kill", after: "kill"})
	able.arm(t, before)
	able.arm(t, after)
	next.join(t, able)
	for _, point := range []string{before, after} {
		able.start(t)
		able.awaitFired(t, point)
		<-able.ended
	}
	able.start(t)
	next.awaitReady(t, able)
	await(t, "the data in the volume", 90*time.Second, func() error {
		got, err := get(able, host("shop"), "/read?path=/data/file")
		if err == nil && got != "kept" {
			err = errors.New(got)
		}
		return err
	})
	await(t, "the kept data to go", 30*time.Second, func() error {
		if _, err := os.Stat(bare.data("kept-volumes")); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("they are there: %v", err)
		}
		return nil
	})
}

// restored restores a backup as a new cluster on a node without a Docker engine.
func (c *cluster) restored(t *testing.T, backup, key string) (*cluster, *node) {
	t.Helper()
	next := &cluster{id: c.id, token: c.token}
	t.Cleanup(func() { next.end(t) })
	bare := next.addNode(t, filepath.Join(runDir(t), "n2"), "n2")
	bare.run(t, append([]string{"restore", backup, "--identity-file", key}, bare.flags()...)...)
	bare.start(t)
	next.awaitReady(t, bare)
	return next, bare
}
