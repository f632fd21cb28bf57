package volume

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// loseVolume removes a project's container and its volume "data" while the node is stopped, and returns the volume's Docker name.
func loseVolume(t *testing.T, c *harness.Cluster, n *harness.Node, project string) string {
	t.Helper()
	n.Stop(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, c.OwnedBy(t, project, "ps -a")...)...)
	volumes := c.OwnedBy(t, project, "volume ls")
	name := volumes[slices.IndexFunc(volumes, func(v string) bool { return strings.Contains(v, "_data_") })]
	harness.DockerFields(t, "volume", "rm", name)
	return name
}

// awaitMissing waits for the critical alert, and checks that the project has no container.
func awaitMissing(t *testing.T, c *harness.Cluster, project, reason string) {
	t.Helper()
	harness.Await(t, "the alert about the missing volume", time.Minute, func() error {
		h, err := c.Client(t).MonitoringHealth(t.Context())
		if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool {
			return a.Kind == "volume_missing" && a.Severity == api.SeverityCritical && a.Project == project && strings.Contains(a.Message, reason)
		}) {
			err = fmt.Errorf("the alerts are %+v", h.Alerts)
		}
		return err
	})
	if found := c.OwnedBy(t, project, "ps -a"); len(found) > 0 {
		t.Fatalf("containers %v were created without the volume", found)
	}
}

func awaitFile(t *testing.T, n *harness.Node, project, path, want string) {
	t.Helper()
	harness.Await(t, path+" to be served", time.Minute, func() error {
		got, err := harness.Get(n, harness.Host(project), "/read?path="+path)
		if err == nil && got != want {
			err = errors.New(got)
		}
		return err
	})
}

func writeFileIn(t *testing.T, n *harness.Node, project, path, text string) {
	t.Helper()
	if _, err := harness.Get(n, harness.Host(project), "/write?path="+path+"&text="+text); err != nil {
		t.Fatal(err)
	}
}

// A volume is lost three times. The service stays stopped until it is restored from a backup, restored manually, and given up.
func TestSystemMissingVolumeStopsService(t *testing.T) {
	t.Parallel()
	const staged, reported = "restore.stage.after", "volume.report.before"
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string {
		return n.FaultEnv(t, map[string]string{staged: "kill", reported: "kill"})
	}})
	n := c.Nodes[0]
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "other", Path: "/other"}}}
	image := harness.AppImage(t, "v1")
	c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusActive)
	writeFileIn(t, n, "db", "/data/file", "kept")
	writeFileIn(t, n, "db", "/other/file", "old")
	key, file := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "cluster.age")
	public := strings.TrimSpace(string(n.Run(t, "backup", "key", key)))
	c.CLI(t, n, "backup", "--volumes", "--recipient", public, file)
	writeFileIn(t, n, "db", "/other/file", "new")
	restart := func() {
		n.Start(t)
		c.AwaitReady(t, n)
	}

	loseVolume(t, c, n, "db")
	n.Arm(t, reported)
	n.Start(t)
	n.AwaitFired(t, reported)
	<-n.Ended
	restart()
	awaitMissing(t, c, "db", "was not found in Docker")
	if d := c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusFailed); !strings.Contains(d.Failure.Message, `volume "data" of project "db" is missing`) {
		t.Errorf("a redeploy fails with %+v", d.Failure)
	}
	applied, err := c.Client(t).ApplyEnv(t.Context(), "db")
	if err != nil {
		t.Fatal(err)
	}
	if d := c.AwaitStatus(t, applied, fsm.StatusFailed); !strings.Contains(d.Failure.Message, `volume "data" of project "db" is missing`) {
		t.Errorf("env apply fails with %+v", d.Failure)
	}
	restore := []string{"volume", "restore", "db", file, "--identity-file", key, "--yes"}
	n.Arm(t, staged)
	interrupted := n.Command(t, append(restore, "--server", c.URL(n), "--token", c.Token)...)
	if err := interrupted.Start(); err != nil {
		t.Fatal(err)
	}
	n.AwaitFired(t, staged)
	<-n.Ended
	_ = interrupted.Process.Kill() // it may have exited already
	_ = interrupted.Wait()
	restart()
	c.CLI(t, n, restore...)
	awaitFile(t, n, "db", "/data/file", "kept")
	awaitFile(t, n, "db", "/other/file", "new")
	settle := func() {
		harness.Await(t, "the restore's snapshot and clean-up to finish", time.Minute, func() error {
			snapshots, err := c.Client(t).Snapshots(t.Context(), "db")
			containers, volumes := c.OwnedBy(t, "db", "ps -a"), c.OwnedBy(t, "db", "volume ls")
			if err == nil && (len(containers) != 1 || len(volumes) != 2 ||
				slices.ContainsFunc(snapshots.Items, func(v fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending })) {
				err = fmt.Errorf("containers %v, volumes %v, snapshots %+v", containers, volumes, snapshots.Items)
			}
			return err
		})
	}
	settle()

	name := loseVolume(t, c, n, "db")
	harness.DockerFields(t, "volume", "create", name) // as the engine does when any container mounts the name
	restart()
	awaitMissing(t, c, "db", "lacks Kontiki's labels")
	harness.DockerFields(t, "volume", "rm", name)
	volumes, err := c.Client(t).Volumes(t.Context(), "db")
	if err != nil || len(volumes.Items[0].Manual) != 1 {
		t.Fatalf("%+v, %v", volumes, err)
	}
	harness.DockerFields(t, strings.Fields(volumes.Items[0].Manual[0].Command)[1:]...)
	copier := harness.DockerFields(t, "create", "-v", name+":/to", image)[0]
	harness.DockerFields(t, "cp", key, copier+":/to/copied")
	harness.DockerFields(t, "rm", copier)
	c.CLI(t, n, "volume", "restore", "db", "--manual")
	harness.Await(t, "the copied file", time.Minute, func() error {
		got, err := harness.Get(n, harness.Host("db"), "/read?path=/data/copied")
		if err == nil && !strings.Contains(got, "AGE-SECRET-KEY") {
			err = errors.New(got)
		}
		return err
	})
	settle()

	loseVolume(t, c, n, "db")
	restart()
	awaitMissing(t, c, "db", "was not found in Docker")
	c.CLI(t, n, "volume", "accept-empty", "db", "--yes")
	awaitFile(t, n, "db", "/other/file", "new")
	writeFileIn(t, n, "db", "/data/file", "again")
}

// An image moves its VOLUME, as postgres 18 does. The old container keeps running until the change is accepted, and a rollback returns to
// its data.
func TestSystemMovedImageVolumeStopsDeployment(t *testing.T) {
	t.Parallel()
	const before, after = "/var/lib/db/data", "/var/lib/db"
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	n := c.Nodes[0]
	imageWith := func(tag, path string) string {
		name := "kontiki-systemtest/moves:" + tag + strings.ToLower(c.ID[len(c.ID)-8:])
		dockertest.Load(t, "", dockertest.Image{Tag: name, Ports: []string{"8080/tcp"}, Volumes: []string{path},
			Files: map[string][]byte{path[1:] + "/seed": []byte(tag)}, Labels: map[string]string{"of": name}})
		return name
	}
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000))}
	first := c.AwaitStatus(t, c.DeployImage(t, "db", imageWith("old", before), spec), fsm.StatusActive)
	writeFileIn(t, n, "db", before+"/file", "kept")
	running, moved := c.OwnedBy(t, "db", "ps"), imageWith("new", after)

	failure := c.AwaitStatus(t, c.DeployImage(t, "db", moved, spec), fsm.StatusFailed).Failure
	if !strings.Contains(failure.Message, "at "+before+",") || !strings.HasSuffix(failure.Message, "at "+after) || !strings.Contains(failure.Hint, "kontiki volume accept-change db") {
		t.Errorf("the deployment fails with %+v", failure)
	}
	if now := c.OwnedBy(t, "db", "ps"); !slices.Equal(now, running) {
		t.Errorf("container %v was replaced by %v", running, now)
	}

	c.CLI(t, n, "volume", "accept-change", "db", "--yes")
	c.AwaitStatus(t, c.DeployImage(t, "db", moved, spec), fsm.StatusActive)
	awaitFile(t, n, "db", after+"/seed", "new")
	back, err := c.Client(t).Rollback(t.Context(), "db", first.ID)
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, back, fsm.StatusActive)
	awaitFile(t, n, "db", before+"/file", "kept")
}
