package volume

import (
	"archive/tar"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/backup"
	projectbackup "kontiki/internal/backup/project"
	"kontiki/systemtest/harness"
)

// store is a project whose only container keeps a file in the volume "data".
type store struct {
	*harness.Cluster
	project string
	owner   *harness.Node // the node that had the volume first
}

func deployStore(t *testing.T, c *harness.Cluster, project string, spec api.Spec) store {
	t.Helper()
	spec.Health, spec.StopGrace, spec.Volumes = harness.QuickHealthCheck(), new(fsm.Millis(500)), []fsm.Volume{{Name: "data", Path: "/data"}}
	if spec.Snapshots == nil {
		spec.Snapshots = harness.NoSnapshots()
	}
	d := c.AwaitStatus(t, c.DeployImage(t, project, harness.AppImage(t, "v1"), spec), fsm.StatusActive)
	return store{c, project, c.Node(d.Instances[0].Node)}
}

func (s store) write(t *testing.T, text string) {
	t.Helper()
	harness.Await(t, "the write succeeds", 30*time.Second, func() error {
		_, err := harness.Get(s.owner, harness.Host(s.project), "/write?path=/data/file&text="+text)
		return err
	})
}

// awaitFile waits until the project responds through each node. The first response must have the text.
func (s store) awaitFile(t *testing.T, want string, through ...*harness.Node) {
	t.Helper()
	for _, n := range through {
		harness.Await(t, "the file is served through "+n.Name, time.Minute, func() error {
			got, err := harness.Get(n, harness.Host(s.project), "/read?path=/data/file")
			if err == nil && got != want {
				t.Fatalf("the file contains %q, want %q", got, want)
			}
			return err
		})
	}
}

// wantRunningOn checks that the project has one running container, which is on the node.
func (s store) wantRunningOn(t *testing.T, n *harness.Node) {
	t.Helper()
	got := s.OwnedBy(t, s.project, "ps --filter label=kontiki.role=app")
	want := s.OwnedBy(t, s.project, "ps --filter label=kontiki.role=app --filter label=kontiki.node="+n.Name)
	if len(got) != 1 || !slices.Equal(got, want) {
		t.Errorf("the running containers are %v, of which %v are on %s; want one there", got, want, n.Name)
	}
}

// A volume moves to another node with its data. The source keeps a stale copy.
func TestSystemVolumeMove(t *testing.T) {
	s := deployStore(t, twoNodes.Use(t, "moved"), "moved", api.Spec{})
	target := s.Others(s.owner)[0]
	s.write(t, "kept")
	harness.WantText(t, s.CLI(t, target, "volume", "move", s.project, "--to", target.Name, "--yes"), "Moved ")
	s.awaitFile(t, "kept", s.Nodes...)
	s.wantRunningOn(t, target)
	harness.WantText(t, s.CLI(t, target, "volume", "list", s.project), "Stale volumes", "moved to node "+target.Name)
}

// A volume is exported as a tar archive through a node that does not have it. Importing the archive brings that data back.
func TestSystemVolumeExportAndImport(t *testing.T) {
	s := deployStore(t, twoNodes.Use(t, "exported"), "exported", api.Spec{})
	other, file := s.Others(s.owner)[0], filepath.Join(t.TempDir(), "data.tar")
	s.write(t, "exported")
	s.CLI(t, other, "volume", "export", s.project, "data", "--output", file)
	archive, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if err != nil {
			t.Fatalf("the archive does not have the file: %v", err)
		}
		if path.Clean(h.Name) == "file" {
			if content, err := io.ReadAll(r); err != nil || string(content) != "exported" {
				t.Errorf("the archived file contains %q: %v", content, err)
			}
			break
		}
	}

	s.write(t, "replaced")
	s.CLI(t, other, "volume", "import", s.project, "data", file, "--yes")
	all, err := s.Client(t).Snapshots(client.WithConsistentReads(t.Context()), s.project)
	if !slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return v.Trigger == fsm.SnapshotPostRestore && v.Replicated() }) {
		t.Errorf("no other node has the imported data: %+v, %v", all.Items, err)
	}
	s.awaitFile(t, "exported", s.Nodes...)
}

// A snapshot is stored in S3. After the project and its local snapshots are deleted, an older backup restores it with that data.
// A restore of only the backup's data does not hide that snapshot from a later one.
func TestSystemProjectIsRestoredFromS3(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine})
	c.StoreSnapshotsInS3(t, "127.0.0.1")
	s := deployStore(t, c, "store", api.Spec{})
	s.write(t, "backup")
	backup := c.BackUp(t)
	s.write(t, "snapshot")
	harness.WantText(t, c.CLI(t, s.owner, "volume", "snapshot", s.project, "--max-pause", "1m"), "Copies: n1, S3")
	c.CLI(t, s.owner, "projects", "delete", s.project, "--yes")

	restore := func(flags ...string) string {
		return c.CLI(t, s.owner, slices.Concat([]string{"projects", "restore", s.project, "--yes"}, backup, flags)...)
	}
	harness.WantText(t, restore(), "from snapshot 1")
	s.awaitFile(t, "snapshot", s.owner)

	backup = c.BackUp(t) // it has the key of the snapshots
	s.write(t, "newest")
	c.CLI(t, s.owner, "volume", "snapshot", s.project, "--max-pause", "1m")
	c.CLI(t, s.owner, "projects", "delete", s.project, "--yes")
	restore("--no-snapshots")
	s.awaitFile(t, "snapshot", s.owner)
	c.CLI(t, s.owner, "volume", "snapshot", s.project, "--max-pause", "1m")
	c.CLI(t, s.owner, "projects", "delete", s.project, "--yes")
	out := restore("--json")
	from := regexp.MustCompile(`--snapshots-from (s3://[^"]+)`).FindStringSubmatch(out)
	if from == nil {
		t.Fatalf("the restore does not name the skipped snapshots:\n%s", out)
	}
	s.awaitFile(t, "snapshot", s.owner)
	c.CLI(t, s.owner, "projects", "delete", s.project, "--yes")
	harness.WantText(t, strings.Join(restoreProjectTwice(t, c, s.project, backup), "\n"), from[0])
	s.awaitFile(t, "snapshot", s.owner)
	c.CLI(t, s.owner, "projects", "delete", s.project, "--yes")
	restore("--snapshots-from", from[1])
	s.awaitFile(t, "newest", s.owner)
}

// restoreProjectTwice restores a project like a client that retries because it has missed the response, and returns the second one's warnings.
func restoreProjectTwice(t *testing.T, c *harness.Cluster, project string, args []string) (warnings []string) {
	t.Helper()
	key, err := os.ReadFile(args[2])
	if err != nil {
		t.Fatal(err)
	}
	with, err := backup.With("", string(key))
	if err != nil {
		t.Fatal(err)
	}
	archive, err := projectbackup.Open(t.Context(), projectbackup.Options{File: args[0], With: with, Project: project})
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Stop()
	for i := range 2 {
		var out api.ImportedProject
		if _, err = archive.Seek(0, io.SeekStart); err == nil {
			out, err = c.Client(t).RestoreProject(client.WithKey(t.Context(), "restore"), project, archive, archive.Size)
		}
		if err != nil {
			t.Fatalf("attempt %d: %v", i+1, err)
		}
		warnings = out.Warnings
	}
	return warnings
}

// A node with a lease is killed. Its container is stopped, and the project starts on another node with the newest snapshot.
func TestSystemAutomaticFailover(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"node_away": "10s"}}) // a stalled node refuses snapshots
	s := deployStore(t, c, "store", api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 600_000, MaxPause: 60_000},
		Failover: &fsm.FailoverPolicy{MaxLoss: 1_800_000, Lease: 20_000}})
	s.write(t, "kept")
	c.AwaitFailoverPlan(t, s.project, s.owner, true)

	s.owner.Kill(t)
	rest := c.Others(s.owner)
	all := c.Client(t, rest...)
	var failover *fsm.Failover
	harness.Await(t, "the failover starts", time.Minute, func() error {
		p, err := all.Project(t.Context(), s.project)
		if failover = p.Failover; err == nil && failover == nil {
			err = fmt.Errorf("the project's health is %+v", p.Health)
		}
		return err
	})
	if !failover.Automatic || failover.From != s.owner.Name {
		t.Fatalf("the failover is %+v", failover)
	}
	s.awaitFile(t, "kept", rest...)
	s.wantRunningOn(t, c.Node(failover.To))
}
