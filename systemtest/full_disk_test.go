//go:build faults

package systemtest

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
)

// disk is an in-memory file system that can be resized while in use.
type disk struct{ dir string }

const (
	roomy = 4 << 30  // size in bytes when not full; only actual files use memory
	spare = 32 << 20 // bytes that a node leaves free, as in package disk
)

// newDisk creates a directory and mounts a disk on it. When the test ends, it calls ended and unmounts the disk.
func newDisk(t *testing.T, dir string, ended func()) disk {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", roomy)); err != nil {
		t.Fatalf("mount a file system, which takes root: %v", err)
	}
	t.Cleanup(func() {
		ended()
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return disk{dir}
}

func (d disk) stat(t *testing.T) (free, used int64) {
	t.Helper()
	var fs unix.Statfs_t
	if err := unix.Statfs(d.dir, &fs); err != nil {
		t.Fatal(err)
	}
	return int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks-fs.Bfree) * fs.Bsize
}

func (d disk) resize(size int64) error {
	return unix.Mount("tmpfs", d.dir, "tmpfs", unix.MS_REMOUNT, fmt.Sprintf("size=%d", size))
}

// leaveFree shrinks the disk until at most the given number of bytes are free.
func (d disk) leaveFree(t *testing.T, most int64) {
	t.Helper()
	await(t, "the disk to be full", 20*time.Second, func() error { // a concurrent write makes an attempt fail
		_, used := d.stat(t)
		return d.resize(max(used+most, 4096))
	})
	free, used := d.stat(t)
	if free > most {
		t.Fatalf("%d bytes of the disk are free, should be %d", free, most)
	}
	t.Logf("the disk has %d bytes, %d are free", used+free, free)
}

func (d disk) makeRoom(t *testing.T) {
	t.Helper()
	if err := d.resize(roomy); err != nil {
		t.Fatal(err)
	}
}

// ballast is the size of a deployment, in bytes.
const ballast = 8 << 20

// startOnDisks starts a cluster with a separate disk for each node's data. Nodes pause at the fault point when it is
// armed.
func startOnDisks(t *testing.T, point string) (*cluster, map[*node]disk) {
	t.Helper()
	disks := map[*node]disk{}
	c := startCluster(t, 3, options{settings: map[string]any{"max_attempts": 1}, env: func(n *node) []string {
		disks[n] = newDisk(t, n.data(), func() { n.end(t) })
		return n.faultEnv(t, map[string]string{point: "hold"})
	}})
	return c, disks
}

// failsFull waits for a deployment to fail on the node because the disk is full, and checks that the error states the
// space required.
func (c *cluster) failsFull(t *testing.T, d fsm.Deployment, n *node, need int64) {
	t.Helper()
	f := c.ends(t, d, fsm.StatusFailed).Failure
	if f.Code != "disk_full" || f.Node != n.name || f.Hint == "" {
		t.Errorf("the failure is %+v", f)
	}
	if need > 0 && !strings.Contains(f.Message+strings.Join(f.Causes, "\n"), fmt.Sprintf("%d bytes are needed", need)) {
		t.Errorf("it does not say that %d bytes are needed: %+v", need, f)
	}
	t.Logf("%s: %s", f.Code, f.Message)
}

// remains returns a site's release directories and any partial blobs on a node.
func (n *node) remains(t *testing.T, project string) (out []string) {
	t.Helper()
	for _, dir := range []string{n.data("static", project, "releases"), n.data("blobs", "tmp")} {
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
func (c *cluster) awaitRoom(t *testing.T, n *node) {
	t.Helper()
	await(t, "the leader to know of the room", 30*time.Second, func() error {
		pass, err := c.client(t).Reconcile(t.Context(), false)
		if err == nil && pass.Reports[n.name].Disk.Free < 1<<30 {
			err = fmt.Errorf("node %s says %+v, %v", n.name, pass.Reports[n.name].Disk, pass.Silent)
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
	victim := c.nodes[2] // the first node receives the uploads
	c.ends(t, c.upload(t, "blog", site(t, "first"), api.Deploy{}), fsm.StatusActive)
	c.serves(t, host("blog"), "/", "first")
	users := probe(t, c, "blog", 2, 20*time.Millisecond)
	users.allow("first")
	for _, part := range []string{"blobs", "releases"} {
		if !t.Run(part, func(t *testing.T) {
			before := victim.remains(t, "blog")
			victim.arm(t, point)
			archive, page := siteWith(t, part, ballast), largePage(part, ballast)
			_, _ = rand.Read(archive[bytes.Index(archive, page):][:len(page)]) // never fails; repeated content would be stored once
			ordered := c.upload(t, "blog", archive, api.Deploy{})
			victim.awaitFired(t, point)
			d, err := c.client(t).Deployment(t.Context(), ordered.ID)
			if err != nil {
				t.Fatal(err)
			}
			await(t, "the archive on node "+victim.name, 20*time.Second, func() error { return victim.holds(d) })
			need := d.Artifact.Bytes
			if part == "blobs" { // then it has to fetch the archive
				if err := victim.removeBlob(d.Artifact.Content); err != nil {
					t.Fatal(err)
				}
				need = 0 // the error names the size of one chunk
			}
			disks[victim].leaveFree(t, spare+ballast/2)
			victim.touch(t, point, "release")
			c.failsFull(t, d, victim, need)
			if got := victim.remains(t, "blog"); !slices.Equal(got, before) {
				t.Errorf("there is %v, was %v: version %s is left in part", got, before, d.ID)
			}
			if _, err := os.Stat(victim.blobFile(d.Artifact.Content)); part == "blobs" && !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the archive is there: %v", err)
			}
			disks[victim].makeRoom(t)
			c.awaitRoom(t, victim)
			next := part + " again"
			users.also(next)
			now := c.ends(t, c.upload(t, "blog", siteWith(t, next, ballast), api.Deploy{}), fsm.StatusActive)
			c.serves(t, host("blog"), "/", next)
			if !now.Serves(victim.name) {
				t.Errorf("it is not on node %s: %+v", victim.name, now.Instances)
			}
			users.allow(next)
		}) {
			t.FailNow()
		}
	}
	t.Logf("%d requests", users.check(t))
	c.awaitEqual(t)
}

// An engine's disk fills up before an image is loaded. The deployment fails and leaves nothing behind, and the old one
// keeps serving. Once space is available, the next deployment succeeds.
func TestAnEngineWhoseDiskIsFull(t *testing.T) {
	const point = "docker.load.before"
	data := newDisk(t, filepath.Join(runDir(t), "engine"), func() {})
	engine := dockertest.StartOn(t, data.dir)
	c := startCluster(t, 3, options{engines: []string{"", "", engine.Host}, settings: map[string]any{"max_attempts": 1},
		env: func(n *node) []string { return n.faultEnv(t, map[string]string{point: "hold"}) }})
	victim := c.nodes[2]
	image := func(version string) string {
		tag := "kontiki-systemtest/full-" + strings.ToLower(c.id[len(c.id)-8:]) + ":" + version
		dockertest.Load(t, "", dockertest.Image{Tag: tag, Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"},
			Files: map[string][]byte{"ballast": largePage(version, ballast)}})
		return tag
	}
	spec := api.Spec{Replicas: everywhere(), Health: quick()}
	was := c.ends(t, c.image(t, "shop", image("first"), spec), fsm.StatusActive)
	c.serves(t, host("shop"), "/", "first")
	users := probe(t, c, "shop", 2, 20*time.Millisecond)
	users.allow("first")
	before := dockertest.ListAll(t, engine.Host)

	victim.arm(t, point)
	d := c.image(t, "shop", image("second"), spec)
	victim.awaitFired(t, point)
	data.leaveFree(t, 1<<20)
	victim.touch(t, point, "release")
	c.failsFull(t, d, victim, 0)
	await(t, "nothing to be left of it", 30*time.Second, func() error {
		now := dockertest.ListAll(t, engine.Host)
		if len(now.Images) != len(before.Images) || len(now.Containers) != 1 || now.Containers[0].Labels["kontiki.deployment"] != was.ID {
			return fmt.Errorf("there is %+v", now)
		}
		return nil
	})
	c.serves(t, host("shop"), "/", "first")
	data.makeRoom(t)
	users.also("third")
	now := c.ends(t, c.image(t, "shop", image("third"), spec), fsm.StatusActive)
	c.serves(t, host("shop"), "/", "third")
	if !now.Serves(victim.name) {
		t.Errorf("it is not on node %s: %+v", victim.name, now.Instances)
	}
	t.Logf("%d requests", users.check(t))
	c.awaitEqual(t)
}

// The disk with the leader's log is completely full. The leader exits and names the file it could not write, the other
// nodes continue, and no acknowledged write is lost. The node recovers once space is available.
func TestARaftLogOnAFullDisk(t *testing.T) {
	c, disks := startOnDisks(t, "agent.copying_files.before")
	c.ends(t, c.upload(t, "blog", site(t, "kept"), api.Deploy{}), fsm.StatusActive)
	c.serves(t, host("blog"), "/", "kept")
	users := probe(t, c, "blog", 2, 20*time.Millisecond)
	users.allow("kept")
	victim := c.leader(t)
	disks[victim].leaveFree(t, 0)
	all := c.clientWith(t, client.Config{Patience: slack * 30 * time.Second})
	var acknowledged []string
	for i := 0; i < 5000 && victim.alive(); i++ { // free pages within the file are used first
		name := fmt.Sprintf("p-%d", i)
		if _, err := all.CreateProject(t.Context(), api.ProjectCreate{Name: name}); err == nil {
			acknowledged = append(acknowledged, name)
		}
	}
	state := victim.awaitEnd(t, 10*time.Second)
	if state.ExitCode() <= 0 || !strings.Contains(victim.lastLines(20), victim.data("raft", "raft.db")) || !strings.Contains(victim.lastLines(20), "no space left") {
		t.Errorf("it ended with %s, saying:\n%s", state, victim.lastLines(20))
	}
	leader := c.leader(t)
	t.Logf("%d writes were acknowledged; node %s ended with %s, node %s leads", len(acknowledged), victim.name, state, leader.name)
	disks[victim].makeRoom(t)
	victim.start(t)
	c.awaitReady(t, c.nodes...)
	c.awaitMembers(t)
	c.awaitEqual(t)
	one := c.client(t, victim)
	for _, name := range acknowledged {
		if _, err := one.Project(t.Context(), name); err != nil {
			t.Errorf("project %s was acknowledged: %v", name, err)
		}
	}
	t.Logf("%d requests", users.check(t))
}
