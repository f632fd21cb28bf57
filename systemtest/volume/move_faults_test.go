//go:build faults

package volume

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// awaitVolumes waits until a project's volumes satisfy a condition.
func awaitVolumes(t *testing.T, c *harness.Cluster, project, what string, ok func(api.Volumes) bool) (volumes api.Volumes) {
	t.Helper()
	harness.Await(t, what, 2*time.Minute, func() (err error) {
		if volumes, err = c.Client(t).Volumes(t.Context(), project); err == nil && !ok(volumes) {
			err = fmt.Errorf("the volumes are %+v, the stale ones %+v, and the move is %+v", volumes.Items, volumes.Stale, volumes.Move)
		}
		return err
	})
	return volumes
}

func startMove(t *testing.T, c *harness.Cluster, project string, to *harness.Node) {
	t.Helper()
	harness.Await(t, "the move is accepted", time.Minute, func() error {
		_, err := c.Client(t).MoveVolumes(t.Context(), project, api.MoveVolumes{To: to.Name})
		return err
	})
}

func awaitMoveEnd(t *testing.T, c *harness.Cluster, project string) api.VolumeMove {
	t.Helper()
	return *awaitVolumes(t, c, project, "the move ends", func(v api.Volumes) bool { return !v.Move.Active() }).Move
}

// dockerVolumes returns the names of a node's Docker volumes for a project, including stale and staged ones.
func dockerVolumes(t *testing.T, c *harness.Cluster, engine string, n *harness.Node, project string) []string {
	t.Helper()
	mark := strings.ToLower(c.ID[len(c.ID)-6:])
	return slices.DeleteFunc(dockertest.ListAll(t, engine).Volumes, func(name string) bool {
		return !strings.Contains(name, project) || !strings.Contains(name, "_"+n.Name+"_"+mark)
	})
}

// PostgreSQL moves back and forth under writes, and a node is killed at each fault point. Whether a move then fails or
// completes, the database has every acknowledged row.
func TestVolumeMoveSurvivesKills(t *testing.T) {
	t.Parallel()
	points := []string{"move.stop.before", "move.stop.after", "move.commit.before", "move.commit.after"}
	kills := map[string]string{}
	for _, point := range points {
		kills[point] = "kill"
	}
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"node_away": "20s", "node_lost": "5m"},
		Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }})
	db := harness.StartDatabase(t, c, api.Spec{})
	first, second := db.Owner, db.Others(db.Owner)[0]
	// move runs a move under writes, and checks the rows on the node that has the volume afterwards.
	move := func(run func(target *harness.Node)) api.VolumeMove {
		t.Helper()
		target := first
		if db.Owner == first {
			target = second
		}
		db.AwaitSQL(t, db.Owner, "TRUNCATE entries")
		acknowledged, stop := harness.WriteRows(t, c, db.Owner)
		harness.AwaitWrites(t, acknowledged)
		run(target)
		result := awaitMoveEnd(t, c, "db")
		stop()
		if t.Logf("the move is %+v", result); result.Phase == fsm.RestoreComplete {
			db.Owner = target
		}
		db.WantRows(t, acknowledged.Load(), acknowledged.Load()+1)
		if running := c.Containers(t); len(running) != 1 {
			t.Fatalf("the containers are %v", running)
		}
		return result
	}

	move(func(target *harness.Node) {
		harness.WantText(t, c.CLI(t, first, "volume", "move", "db", "--to", target.Name, "--yes"), "db will be stopped during the final copy", "Moved ", "delete-stale")
	})
	for _, point := range points {
		move(func(target *harness.Node) {
			victim := target
			if strings.HasPrefix(point, "move.stop.") {
				victim = db.Owner
			}
			crashDatabase(t, db, victim, point, func() { startMove(t, c, "db", target) }, func() {})
		})
	}

	// The target stays down after it has written the volume. The source resumes, and the target deletes its copy.
	failed := move(func(target *harness.Node) {
		crashDatabase(t, db, target, "move.commit.before", func() { startMove(t, c, "db", target) }, func() {
			awaitMoveEnd(t, c, "db")
			db.AwaitSQL(t, db.Owner, "SELECT 1")
		})
	})
	if failed.Phase != fsm.RestoreFailed || !strings.Contains(failed.Error, "unreachable") {
		t.Errorf("the move is %+v", failed)
	}

	harness.WantText(t, c.CLI(t, first, "volume", "list", "db"), "Stale volumes", "moved to node")
	c.CLI(t, first, "volume", "delete-stale", "db", "--yes")
	awaitVolumes(t, c, "db", "the stale volumes are gone", func(v api.Volumes) bool { return len(v.Stale) == 0 })
	harness.Await(t, "only the owner has a Docker volume", time.Minute, func() error {
		for _, n := range c.Nodes {
			if left := dockerVolumes(t, c, "", n, "db"); n == db.Owner && len(left) != 1 || n != db.Owner && len(left) > 0 {
				return fmt.Errorf("node %s has %v", n.Name, left)
			}
		}
		return nil
	})
	db.AwaitSQL(t, db.Owner, "SELECT count(*) FROM entries")
	c.AwaitEqual(t)
}

// A backup has the current data of a volume that has moved. It restores the volume on the node that still has the stale data, and
// on a new cluster.
func TestBackupOfMovedVolumes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine[:2]})
	first, second := c.Nodes[0], c.Nodes[1]
	image := "kontiki-systemtest/volume:" + strings.ToLower(c.ID)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	c.CLI(t, first, "node", "drain", second.Name, "--yes")
	c.AwaitStatus(t, c.DeployImage(t, "store", image, api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(500))}), fsm.StatusActive)
	c.CLI(t, first, "node", "undrain", second.Name)
	file := func(c *harness.Cluster, path, want string) {
		t.Helper()
		harness.Await(t, path, 2*time.Minute, func() error {
			got, err := harness.Get(c.Nodes[0], harness.Host("store"), path)
			if err == nil && want != "" && got != want {
				err = fmt.Errorf("the file contains %q", got)
			}
			return err
		})
	}
	file(c, "/write?path=/data/file&text=stale", "")
	c.CLI(t, first, "volume", "move", "store", "--to", second.Name, "--yes")
	file(c, "/write?path=/data/file&text=current", "")
	backup := c.BackUp(t)

	c.CLI(t, first, "peers", "remove", second.Name, "--yes")
	second.End(t)
	c.CLI(t, first, append([]string{"volume", "restore", "store", "--yes"}, backup...)...)
	file(c, "/read?path=/data/file", "current")
	awaitVolumes(t, c, "store", "the stale volume is kept", func(v api.Volumes) bool {
		return len(v.Stale) == 1 && len(dockerVolumes(t, c, "", first, "store")) == 2
	})

	backup = c.BackUp(t)
	first.Stop(t)
	next := &harness.Cluster{ID: c.ID, Token: c.Token}
	t.Cleanup(func() { next.End(t) })
	n := next.AddNode(t, filepath.Join(harness.RunDir(t), "n3"), "n3")
	next.OnDocker(t, n, "")
	n.Run(t, slices.Concat([]string{"restore"}, backup, n.Flags())...)
	n.Start(t)
	file(next, "/read?path=/data/file", "current")
}

// A move to a node whose data directory or Docker disk is full fails without stopping the database, and succeeds once there is space.
func TestVolumeMoveToAFullDisk(t *testing.T) {
	t.Parallel()
	engineDisk := harness.NewDisk(t, filepath.Join(harness.RunDir(t), "engine"), func() {})
	engine := dockertest.StartOn(t, engineDisk.Dir)
	disks := map[*harness.Node]harness.Disk{}
	c := harness.StartCluster(t, 2, harness.Options{Engines: []string{"", engine.Host}, Env: func(n *harness.Node) []string {
		disks[n] = harness.NewDisk(t, n.Data(), func() { n.End(t) })
		return nil
	}})
	source, target := c.Nodes[0], c.Nodes[1]
	c.CLI(t, source, "node", "drain", target.Name, "--yes")
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(500)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	c.AwaitStatus(t, c.DeployImage(t, "db", harness.AppImage(t, "v1", "", engine.Host), spec), fsm.StatusActive)
	c.CLI(t, source, "node", "undrain", target.Name)
	container := c.Containers(t)
	ballast := make([]byte, 200<<20)
	rand.Read(ballast)
	if err := os.WriteFile(filepath.Join(harness.DockerFields(t, "inspect", "--format", `{{range .Mounts}}{{.Source}}{{end}}`, container[0])[0], "ballast"), ballast, 0o644); err != nil {
		t.Fatal(err)
	}

	for _, full := range []harness.Disk{disks[target], engineDisk} {
		full.LeaveFree(t, 120<<20)
		startMove(t, c, "db", target)
		move := awaitMoveEnd(t, c, "db")
		if t.Log(move.Error); move.Phase != fsm.RestoreFailed || !strings.Contains(move.Error, "space") && !strings.Contains(move.Error, "free") {
			t.Fatalf("the move is %+v", move)
		}
		if now := c.Containers(t); !slices.Equal(now, container) {
			t.Errorf("the container %v was replaced by %v", container, now)
		}
		full.MakeRoom(t)
		c.AwaitServing(t, harness.Host("db"), "/", "v1")
	}
	c.CLI(t, source, "volume", "move", "db", "--yes")
	c.AwaitServing(t, harness.Host("db"), "/", "v1")
}

const sharedVolumeCompose = `
services:
  web:
    image: ${IMAGE}
    environment: {VERSION: "${VERSION}", UPSTREAMS: "db:8080"}
    ports: ["80:8080"]
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    image: ${IMAGE}
    command: append /data/migrations ${VERSION}
    volumes: ["data:/data"]
  db:
    image: ${IMAGE}
    volumes: ["data:/data"]
  reader:
    image: ${IMAGE}
    volumes: ["data:/data:ro", "cache:/cache"]
volumes:
  data:
  cache:
`

// Services that share a volume move together and keep their addresses. Later deployments and rollbacks use the moved data,
// also after a drain has moved it back to the node that still has the stale volume.
func TestComposeServicesMoveTogether(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c, _ := harness.StartHosts(t, harness.Options{})
	shop, via := &harness.Ledger{LinkedCluster: c, Project: "shop"}, c.Nodes[0]
	deploy := func(version string) {
		t.Helper()
		archive := dockertest.Tree(t, map[string][]byte{"compose.yaml": []byte(sharedVolumeCompose)})
		harness.WantStatus(t, c.Request(t, via, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
			spec := api.Spec{Env: map[string]string{"IMAGE": c.App, "VERSION": version}}
			return cl.DeployUpload(ctx, client.Upload{Project: "shop", Archive: bytes.NewReader(archive), Deploy: api.Deploy{Create: true, Spec: spec}})
		}).End(t), fsm.StatusActive)
	}
	want := func(on *harness.Node, migrations string) {
		t.Helper()
		for _, service := range []string{"db", "reader"} {
			if n, _ := shop.Instance(t, service); n != on {
				t.Fatalf("service %s runs on %s, want %s", service, n.Name, on.Name)
			}
			c.AwaitServing(t, harness.Host("shop"), "/fetch?from="+service+":8080&path="+url.QueryEscape("/read?path=/data/migrations"), migrations)
		}
	}
	address := func() (string, string) {
		t.Helper()
		n, web := shop.Instance(t, "web")
		live, err := shop.Live(t)
		if err != nil {
			t.Fatal(err)
		}
		at, i := slices.Index(c.Nodes, n), slices.IndexFunc(live.Services, func(s fsm.ServiceStatus) bool { return s.Name == "web" })
		inside := dockertest.NamespaceOf(t, c.Engines[at], c.Container(t, at, "kontiki.deployment="+live.Services[i].Deployment).ID)
		return web, c.Resolve(t, inside, "db").String()
	}
	deploy("v1")
	first, _ := shop.Instance(t, "db")
	second, third := c.Others(first)[0], c.Others(first)[1]
	web, db := address()

	harness.WantText(t, c.CLI(t, via, "volume", "move", "shop", "--service", "db", "--to", second.Name, "--yes"), "move cache, data", "db, reader will be stopped")
	want(second, "v1\n")
	if nowWeb, nowDB := address(); nowWeb != web || nowDB != db {
		t.Errorf("web was restarted, or the address of db changed from %s to %s", db, nowDB)
	}
	deploy("v2")
	want(second, "v1\nv2\n")

	c.CLI(t, via, "node", "drain", third.Name, "--yes")
	harness.WantText(t, c.CLI(t, via, "node", "drain", second.Name, "--move-volumes", "--yes"), "Moved cache, data of shop", "is drained")
	want(first, "v1\nv2\n")
	harness.WantStatus(t, c.Request(t, via, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
		return cl.Rollback(ctx, "shop", "")
	}).End(t), fsm.StatusActive)
	want(first, "v1\nv2\n")
	awaitVolumes(t, c.Cluster, "shop", "both nodes have stale volumes", func(v api.Volumes) bool { return len(v.Stale) == 4 })
	c.AwaitEqual(t)
}
