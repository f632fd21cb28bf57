//go:build faults

package deploy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// ballast is the size of a deployment, in bytes.
const ballast = 8 << 20

// startOnDisks starts a cluster with a separate disk for each node's data. Nodes pause at the fault point when it is
// armed.
func startOnDisks(t *testing.T, point string) (*harness.Cluster, map[*harness.Node]harness.Disk) {
	t.Helper()
	disks := map[*harness.Node]harness.Disk{}
	c := harness.StartCluster(t, 3, harness.Options{Settings: map[string]any{"max_attempts": 1}, Env: func(n *harness.Node) []string {
		disks[n] = harness.NewDisk(t, n.Data(), func() { n.End(t) })
		return n.FaultEnv(t, map[string]string{point: "hold"})
	}})
	return c, disks
}

// failsFull waits for a deployment to fail on the node because the disk is full, and checks that the error states the
// space required.
func failsFull(t *testing.T, c *harness.Cluster, d fsm.Deployment, n *harness.Node, need int64) {
	t.Helper()
	f := c.AwaitStatus(t, d, fsm.StatusFailed).Failure
	if f.Code != "disk_full" || f.Node != n.Name || f.Hint == "" {
		t.Errorf("the failure is %+v", f)
	}
	if need > 0 && !strings.Contains(f.Message+strings.Join(f.Causes, "\n"), fmt.Sprintf("%d bytes are needed", need)) {
		t.Errorf("it does not say that %d bytes are needed: %+v", need, f)
	}
	t.Logf("%s: %s", f.Code, f.Message)
}

// leftovers returns a site's release directories and any partial blobs on a node.
func leftovers(t *testing.T, n *harness.Node, project string) (out []string) {
	t.Helper()
	for _, dir := range []string{n.Data("static", project, "releases"), n.Data("blobs", "tmp")} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			out = append(out, e.Name())
		}
	}
	return out
}

// awaitRoom waits until the leader knows that a node has free space again. The leader assigns nothing to a full node.
func awaitRoom(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	harness.Await(t, "the leader to know of the room", 30*time.Second, func() error {
		pass, err := c.Client(t).Reconcile(t.Context(), false)
		if err == nil && pass.Reports[n.Name].Disk.Free < 1<<30 {
			err = fmt.Errorf("node %s says %+v, %v", n.Name, pass.Reports[n.Name].Disk, pass.Silent)
		}
		return err
	})
}

// A node's disk fills up during a deployment, so that either the archive or its files do not fit. The deployment fails
// and reports the space required, the old one keeps serving, and no partial files remain. Once space is available, the
// next deployment succeeds.
func TestADiskThatIsFullUnderReleasesAndBlobs(t *testing.T) {
	const point = "agent.copying_files.before"
	c, disks := startOnDisks(t, point)
	victim := c.Nodes[2] // the first node receives the uploads
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "first"), api.Deploy{}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("blog"), "/", "first")
	users := harness.Probe(t, c, "blog", 2, 20*time.Millisecond)
	users.Allow("first")
	for _, part := range []string{"blobs", "releases"} {
		if !t.Run(part, func(t *testing.T) {
			before := leftovers(t, victim, "blog")
			victim.Arm(t, point)
			archive, page := harness.SiteWith(t, part, ballast), harness.LargePage(part, ballast)
			_, _ = rand.Read(archive[bytes.Index(archive, page):][:len(page)]) // never fails; repeated content would be stored once
			ordered := c.DeployUpload(t, "blog", archive, api.Deploy{})
			victim.AwaitFired(t, point)
			d, err := c.Client(t).Deployment(t.Context(), ordered.ID)
			if err != nil {
				t.Fatal(err)
			}
			harness.Await(t, "the archive on node "+victim.Name, 20*time.Second, func() error { return holdsBlob(victim, d) })
			need := d.Artifact.Bytes
			if part == "blobs" { // then it has to fetch the archive
				if err := removeBlob(victim, d.Artifact.Content); err != nil {
					t.Fatal(err)
				}
				need = 0 // the error names the size of one chunk
			}
			disks[victim].LeaveFree(t, harness.Spare+ballast/2)
			victim.Touch(t, point, "release")
			failsFull(t, c, d, victim, need)
			if got := leftovers(t, victim, "blog"); !slices.Equal(got, before) {
				t.Errorf("there is %v, was %v: version %s is left in part", got, before, d.ID)
			}
			if _, err := os.Stat(blobFile(victim, d.Artifact.Content)); part == "blobs" && !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the archive is there: %v", err)
			}
			disks[victim].MakeRoom(t)
			awaitRoom(t, c, victim)
			next := part + " again"
			users.AlsoAllow(next)
			now := c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.SiteWith(t, next, ballast), api.Deploy{}), fsm.StatusActive)
			c.AwaitServing(t, harness.Host("blog"), "/", next)
			if !now.Serves(victim.Name) {
				t.Errorf("it is not on node %s: %+v", victim.Name, now.Instances)
			}
			users.Allow(next)
		}) {
			t.FailNow()
		}
	}
	t.Logf("%d requests", users.Check(t))
	c.AwaitEqual(t)
}

// An engine's disk fills up before an image is loaded. The deployment fails and leaves nothing behind, and the old one
// keeps serving. Once space is available, the next deployment succeeds.
func TestAnEngineWhoseDiskIsFull(t *testing.T) {
	const point = "docker.load.before"
	data := harness.NewDisk(t, filepath.Join(harness.RunDir(t), "engine"), func() {})
	engine := dockertest.StartOn(t, data.Dir)
	c := harness.StartCluster(t, 3, harness.Options{Engines: []string{"", "", engine.Host}, Settings: map[string]any{"max_attempts": 1},
		Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "hold"}) }})
	victim := c.Nodes[2]
	image := func(version string) string {
		tag := "kontiki-systemtest/full-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":" + version
		dockertest.Load(t, "", dockertest.Image{Tag: tag, Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"},
			Files: map[string][]byte{"ballast": harness.LargePage(version, ballast)}})
		return tag
	}
	spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}
	was := c.AwaitStatus(t, c.DeployImage(t, "shop", image("first"), spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "first")
	users := harness.Probe(t, c, "shop", 2, 20*time.Millisecond)
	users.Allow("first")
	before := dockertest.ListAll(t, engine.Host)

	victim.Arm(t, point)
	d := c.DeployImage(t, "shop", image("second"), spec)
	victim.AwaitFired(t, point)
	data.LeaveFree(t, 1<<20)
	victim.Touch(t, point, "release")
	failsFull(t, c, d, victim, 0)
	harness.Await(t, "nothing to be left of it", 30*time.Second, func() error {
		now := dockertest.ListAll(t, engine.Host)
		if len(now.Images) != len(before.Images) || len(now.Containers) != 1 || now.Containers[0].Labels["kontiki.deployment"] != was.ID {
			return fmt.Errorf("there is %+v", now)
		}
		return nil
	})
	c.AwaitServing(t, harness.Host("shop"), "/", "first")
	data.MakeRoom(t)
	users.AlsoAllow("third")
	now := c.AwaitStatus(t, c.DeployImage(t, "shop", image("third"), spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "third")
	if !now.Serves(victim.Name) {
		t.Errorf("it is not on node %s: %+v", victim.Name, now.Instances)
	}
	t.Logf("%d requests", users.Check(t))
	c.AwaitEqual(t)
}

// The disk with the leader's log is completely full. The leader continues with its reserve, also after a restart. It then exits and names the file it could not write, the other
// nodes continue, and no acknowledged write is lost. The node recovers once space is available.
func TestARaftLogOnAFullDisk(t *testing.T) {
	c, disks := startOnDisks(t, "agent.copying_files.before")
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "kept"), api.Deploy{}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("blog"), "/", "kept")
	users := harness.Probe(t, c, "blog", 2, 20*time.Millisecond)
	users.Allow("kept")
	victim := c.Leader(t)
	disks[victim].LeaveFree(t, 0)
	all := c.ClientWith(t, client.Config{Patience: harness.Slack * 30 * time.Second})
	var acknowledged []string
	write := func(prefix string, count int) {
		for i := 0; i < count && victim.Running(); i++ {
			name := fmt.Sprintf("%s-%d", prefix, i)
			if _, err := all.CreateProject(t.Context(), api.ProjectCreate{Name: name}); err == nil {
				acknowledged = append(acknowledged, name)
			}
		}
	}
	if write("reserve", 1000); !victim.Running() {
		t.Fatalf("it did not use its reserve:\n%s", victim.LastLines(20))
	}
	victim.End(t)
	disks[victim].LeaveFree(t, 0)
	victim.Start(t)
	c.AwaitReady(t, victim)
	releaseReserve(t, victim.Data("raft", "raft.db"))
	disks[victim].LeaveFree(t, 0)
	write("p", 10000) // free pages within the file are used first
	state := victim.AwaitEnd(t, 10*time.Second)
	if state.ExitCode() <= 0 || !strings.Contains(victim.LastLines(20), victim.Data("raft", "raft.db")) || !strings.Contains(victim.LastLines(20), "no space left") {
		t.Errorf("it ended with %s, saying:\n%s", state, victim.LastLines(20))
	}
	leader := c.Leader(t)
	t.Logf("%d writes were acknowledged; node %s ended with %s, node %s leads", len(acknowledged), victim.Name, state, leader.Name)
	disks[victim].MakeRoom(t)
	victim.Start(t)
	c.AwaitReady(t, c.Nodes...)
	c.AwaitMembers(t)
	c.AwaitEqual(t)
	one := c.Client(t, victim)
	for _, name := range acknowledged {
		if _, err := one.Project(t.Context(), name); err != nil {
			t.Errorf("project %s was acknowledged: %v", name, err)
		}
	}
	t.Logf("%d requests", users.Check(t))
}

// releaseReserve frees the space that is allocated behind the end of a file.
func releaseReserve(t *testing.T, name string) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, info.Size(), 1<<30)
	}
	if err != nil {
		t.Fatal(err)
	}
}
