package systemtest

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// dockerWords runs the Docker CLI against the test engine and returns the words of its output.
func dockerWords(t *testing.T, args ...string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %v: %v: %s", args, err, out)
	}
	return strings.Fields(string(out))
}

// ownedBy lists the containers ("ps -a") or volumes ("volume ls") of a project.
func (c *cluster) ownedBy(t *testing.T, project, list string) []string {
	t.Helper()
	return dockerWords(t, append(strings.Fields(list), "-q", "--filter", "label=kontiki.cluster="+c.id, "--filter", "label=kontiki.project="+project)...)
}

// loseVolume removes a project's container and its volume "data" while the node is stopped, and returns the volume's Docker name.
func (c *cluster) loseVolume(t *testing.T, n *node, project string) string {
	t.Helper()
	n.stop(t)
	dockerWords(t, append([]string{"rm", "-f"}, c.ownedBy(t, project, "ps -a")...)...)
	volumes := c.ownedBy(t, project, "volume ls")
	name := volumes[slices.IndexFunc(volumes, func(v string) bool { return strings.Contains(v, "_data_") })]
	dockerWords(t, "volume", "rm", name)
	return name
}

// awaitMissing waits for the critical alert, and checks that the project has no container.
func (c *cluster) awaitMissing(t *testing.T, project, reason string) {
	t.Helper()
	await(t, "the alert about the missing volume", time.Minute, func() error {
		h, err := c.client(t).MonitoringHealth(t.Context())
		if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool {
			return a.Kind == "volume_missing" && a.Severity == api.SeverityCritical && a.Project == project && strings.Contains(a.Message, reason)
		}) {
			err = fmt.Errorf("the alerts are %+v", h.Alerts)
		}
		return err
	})
	if found := c.ownedBy(t, project, "ps -a"); len(found) > 0 {
		t.Fatalf("containers %v were created without the volume", found)
	}
}

func awaitFile(t *testing.T, n *node, project, path, want string) {
	t.Helper()
	await(t, path+" to be served", time.Minute, func() error {
		got, err := get(n, host(project), "/read?path="+path)
		if err == nil && got != want {
			err = errors.New(got)
		}
		return err
	})
}

func writeFileIn(t *testing.T, n *node, project, path, text string) {
	t.Helper()
	if _, err := get(n, host(project), "/write?path="+path+"&text="+text); err != nil {
		t.Fatal(err)
	}
}

// A volume is lost three times. The service stays stopped until it is restored from a backup, restored manually, and given up.
func TestSystemMissingVolumeStopsService(t *testing.T) {
	t.Parallel()
	const staged, reported = "restore.stage.after", "volume.report.before"
	c := startCluster(t, 1, options{engines: machine[:1], env: func(n *node) []string {
		return n.faultEnv(t, map[string]string{staged: "kill", reported: "kill"})
	}})
	n := c.nodes[0]
	spec := api.Spec{Health: quick(), StopGrace: ptr(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "other", Path: "/other"}}}
	image := appImage(t, "v1")
	c.ends(t, c.image(t, "db", image, spec), fsm.StatusActive)
	writeFileIn(t, n, "db", "/data/file", "kept")
	writeFileIn(t, n, "db", "/other/file", "old")
	key, file := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "cluster.age")
	public := strings.TrimSpace(string(n.run(t, "backup", "key", key)))
	c.kontiki(t, n, "backup", "--volumes", "--recipient", public, file)
	writeFileIn(t, n, "db", "/other/file", "new")
	restart := func() {
		n.start(t)
		c.awaitReady(t, n)
	}

	c.loseVolume(t, n, "db")
	n.arm(t, reported)
	n.start(t)
	n.awaitFired(t, reported)
	<-n.ended
	restart()
	c.awaitMissing(t, "db", "was not found in Docker")
	if d := c.ends(t, c.image(t, "db", image, spec), fsm.StatusFailed); !strings.Contains(d.Failure.Message, `volume "data" of project "db" is missing`) {
		t.Errorf("a redeploy fails with %+v", d.Failure)
	}
	applied, err := c.client(t).ApplyEnv(t.Context(), "db")
	if err != nil {
		t.Fatal(err)
	}
	if d := c.ends(t, applied, fsm.StatusFailed); !strings.Contains(d.Failure.Message, `volume "data" of project "db" is missing`) {
		t.Errorf("env apply fails with %+v", d.Failure)
	}
	restore := []string{"volume", "restore", "db", file, "--identity-file", key, "--yes"}
	n.arm(t, staged)
	interrupted := n.command(t, append(restore, "--server", c.url(n), "--token", c.token)...)
	if err := interrupted.Start(); err != nil {
		t.Fatal(err)
	}
	n.awaitFired(t, staged)
	<-n.ended
	_ = interrupted.Process.Kill() // it may have exited already
	_ = interrupted.Wait()
	restart()
	c.kontiki(t, n, restore...)
	awaitFile(t, n, "db", "/data/file", "kept")
	awaitFile(t, n, "db", "/other/file", "new")
	await(t, "the restore's snapshot and clean-up to finish", time.Minute, func() error {
		snapshots, err := c.client(t).Snapshots(t.Context(), "db")
		containers, volumes := c.ownedBy(t, "db", "ps -a"), c.ownedBy(t, "db", "volume ls")
		if err == nil && (len(containers) != 1 || len(volumes) != 2 ||
			slices.ContainsFunc(snapshots.Items, func(v fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending })) {
			err = fmt.Errorf("containers %v, volumes %v, snapshots %+v", containers, volumes, snapshots.Items)
		}
		return err
	})

	name := c.loseVolume(t, n, "db")
	dockerWords(t, "volume", "create", name) // as the engine does when any container mounts the name
	restart()
	c.awaitMissing(t, "db", "re-created")
	dockerWords(t, "volume", "rm", name)
	volumes, err := c.client(t).Volumes(t.Context(), "db")
	if err != nil || len(volumes.Items[0].Manual) != 1 {
		t.Fatalf("%+v, %v", volumes, err)
	}
	dockerWords(t, strings.Fields(volumes.Items[0].Manual[0].Command)[1:]...)
	copier := dockerWords(t, "create", "-v", name+":/to", image)[0]
	dockerWords(t, "cp", key, copier+":/to/copied")
	dockerWords(t, "rm", copier)
	c.kontiki(t, n, "volume", "restore", "db", "--manual")
	await(t, "the copied file", time.Minute, func() error {
		got, err := get(n, host("db"), "/read?path=/data/copied")
		if err == nil && !strings.Contains(got, "AGE-SECRET-KEY") {
			err = errors.New(got)
		}
		return err
	})

	c.loseVolume(t, n, "db")
	restart()
	c.awaitMissing(t, "db", "was not found in Docker")
	c.kontiki(t, n, "volume", "accept-empty", "db", "--yes")
	awaitFile(t, n, "db", "/other/file", "new")
	writeFileIn(t, n, "db", "/data/file", "again")
}

// An image moves its VOLUME, as postgres 18 does. The old container keeps running until the change is accepted, and a rollback returns to
// its data.
func TestSystemMovedImageVolumeStopsDeployment(t *testing.T) {
	t.Parallel()
	const before, after = "/var/lib/db/data", "/var/lib/db"
	c := startCluster(t, 1, options{engines: machine[:1]})
	n := c.nodes[0]
	imageWith := func(tag, path string) string {
		name := "kontiki-systemtest/moves:" + tag + strings.ToLower(c.id[len(c.id)-8:])
		dockertest.Load(t, "", dockertest.Image{Tag: name, Ports: []string{"8080/tcp"}, Volumes: []string{path},
			Files: map[string][]byte{path[1:] + "/seed": []byte(tag)}, Labels: map[string]string{"of": name}})
		return name
	}
	spec := api.Spec{Health: quick(), StopGrace: ptr(fsm.Millis(1000))}
	first := c.ends(t, c.image(t, "db", imageWith("old", before), spec), fsm.StatusActive)
	writeFileIn(t, n, "db", before+"/file", "kept")
	running, moved := c.ownedBy(t, "db", "ps"), imageWith("new", after)

	failure := c.ends(t, c.image(t, "db", moved, spec), fsm.StatusFailed).Failure
	if !strings.Contains(failure.Message, "at "+before+",") || !strings.HasSuffix(failure.Message, "at "+after) || !strings.Contains(failure.Hint, "kontiki volume accept-change db") {
		t.Errorf("the deployment fails with %+v", failure)
	}
	if now := c.ownedBy(t, "db", "ps"); !slices.Equal(now, running) {
		t.Errorf("container %v was replaced by %v", running, now)
	}

	c.kontiki(t, n, "volume", "accept-change", "db", "--yes")
	c.ends(t, c.image(t, "db", moved, spec), fsm.StatusActive)
	awaitFile(t, n, "db", after+"/seed", "new")
	back, err := c.client(t).Rollback(t.Context(), "db", first.ID)
	if err != nil {
		t.Fatal(err)
	}
	c.ends(t, back, fsm.StatusActive)
	awaitFile(t, n, "db", before+"/file", "kept")
}
