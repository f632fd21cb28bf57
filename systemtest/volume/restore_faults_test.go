//go:build faults

package volume

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// awaitRestore waits until the restore of "db" has ended in the given phase, and its staged data has been deleted.
func awaitRestore(t *testing.T, db *harness.Database, phase fsm.RestorePhase) *fsm.Restore {
	t.Helper()
	r := awaitSnapshots(t, db, "the restore ends", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool { return !all.Restore.Active() }).Restore
	if r.Phase != phase {
		t.Fatalf("the restore is %+v, want phase %s", r, phase)
	}
	harness.Await(t, "the staging volume is removed", 2*time.Minute, func() error {
		if left := harness.DockerFields(t, "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+db.ID, "--filter", "label=kontiki.stage"); len(left) > 0 {
			return fmt.Errorf("found %v", left)
		}
		return nil
	})
	return r
}

func startRestore(t *testing.T, db *harness.Database, through *harness.Node, number uint64) (r *fsm.Restore) {
	t.Helper()
	harness.Await(t, "the restore is accepted", time.Minute, func() error {
		started, err := db.Client(t, through).RestoreSnapshot(t.Context(), "db", number, api.RestoreSnapshot{Confirm: "db"})
		r = started.Restore
		return err
	})
	return r
}

func wantCount(t *testing.T, db *harness.Database, want string) {
	t.Helper()
	if got := db.AwaitSQL(t, db.Owner, "SELECT count(*) FROM entries"); got != want {
		t.Fatalf("the table has %s rows, want %s", got, want)
	}
}

// PostgreSQL keeps running through restores that fail or are canceled. It is then exported and imported while nodes are
// killed, restored on another node, and copied to a new project.
func TestRestoreExportAndImport(t *testing.T) {
	t.Parallel()
	kills := map[string]string{}
	for _, point := range []string{"volume.stage.before", "volume.stage.after", "volume.switch.before", "volume.switch.after", "volume.discard.before", "volume.import.after", "restore.report.before"} {
		kills[point] = "kill"
	}
	db := harness.StartDatabase(t, harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }}), api.Spec{})
	other := db.Others(db.Owner)[0]
	db.AwaitSQL(t, db.Owner, "INSERT INTO entries SELECT generate_series(1, 100)")
	awaitCopies(t, db, takeSnapshot(t, db), 3)
	db.AwaitSQL(t, db.Owner, "INSERT INTO entries SELECT generate_series(101, 200)")
	volumes, err := db.Client(t).Volumes(t.Context(), "db")
	if err != nil {
		t.Fatal(err)
	}
	volume, file := volumes.Items[0].Name, filepath.Join(t.TempDir(), "data.tar")
	db.CLI(t, other, "volume", "export", "db", volume, "-o", file)
	archive, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	db.AwaitSQL(t, db.Owner, "INSERT INTO entries SELECT generate_series(201, 300)")
	running := db.Containers(t)

	// A full disk: the staging volume is replaced by a small tmpfs before the node creates it.
	var r *fsm.Restore
	crashDatabase(t, db, db.Owner, "volume.stage.before", func() { r = startRestore(t, db, other, 1) }, func() {
		name := harness.DockerFields(t, "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+db.ID, "--filter", "label=kontiki.volume="+volume)[0]
		args := []string{"volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "-o", "o=size=8m"}
		for _, label := range []string{"cluster=" + db.ID, "node=" + db.Owner.Name, "project=db", "managed=true", "stage=" + r.ID} {
			args = append(args, "--label", "kontiki."+label)
		}
		harness.DockerFields(t, append(args, strings.Replace(name, "_"+volume+"_", "_stage."+strings.ToLower(r.ID)+"_", 1))...)
	})
	harness.WantText(t, awaitRestore(t, db, fsm.RestoreFailed).Error, "space")

	db.Owner.Arm(t, "volume.discard.before")
	crashDatabase(t, db, db.Owner, "volume.stage.after", func() { startRestore(t, db, other, 1) }, func() {
		harness.Await(t, "the restore is canceled", time.Minute, func() error {
			_, err := db.Client(t, other).CancelRestore(t.Context(), "db")
			return err
		})
		db.Owner.Start(t)
		db.Owner.AwaitFired(t, "volume.discard.before")
		<-db.Owner.Ended
	})
	awaitRestore(t, db, fsm.RestoreCanceled)

	if _, err := db.Client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewReader(archive[:len(archive)-1024])); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("importing a truncated archive: %v", err)
	}
	crashDatabase(t, db, other, "volume.import.after", func() {
		if _, err := db.Client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewBuffer(archive)); err == nil { // a stream is not retried
			t.Error("a killed node accepted the import")
		}
	}, func() {})
	if now := db.Containers(t); !slices.Equal(now, running) {
		t.Errorf("the container %v was replaced by %v", running, now)
	}
	wantCount(t, db, "300")

	points := []string{"restore.report.before", "volume.switch.before", "volume.switch.after"}
	for _, point := range points {
		db.Owner.Arm(t, point)
	}
	if _, err := db.Client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	for _, point := range points {
		db.Owner.AwaitFired(t, point)
		<-db.Owner.Ended
		db.Owner.Start(t)
	}
	db.AwaitReady(t, db.Owner)
	previous := awaitRestore(t, db, fsm.RestoreComplete).Previous
	wantCount(t, db, "200")

	harness.Await(t, "the restore on another node is accepted", time.Minute, func() error {
		_, err := db.Client(t, other).RestoreSnapshot(t.Context(), "db", previous, api.RestoreSnapshot{To: other.Name, Confirm: "db"})
		return err
	})
	awaitRestore(t, db, fsm.RestoreComplete)
	first := db.Owner
	db.Owner = other
	wantCount(t, db, "300")

	harness.WantText(t, db.CLI(t, other, "volume", "restore", "db", "--snapshot", "1", "--into", "copy", "--to", first.Name, "--yes"), "Restored snapshot 1 of project db")
	db.AwaitStatus(t, db.Cluster.DeployImage(t, "copy", db.Image, api.Spec{}), fsm.StatusActive)
	db.Owner = first
	wantCount(t, db, "100")
}

// An archive is imported before a Compose application first starts, and its snapshot is restored into a preview.
func TestImportBeforeFirstStartAndRestoreIntoPreview(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c, r := harness.ShopRepository(t)
	n := c.Nodes[0]
	r.Commit(map[string]string{"compose.yaml": `
services:
  web: {build: app, command: [web, EUR], expose: [8080], volumes: ["data:/data"]}
volumes: {data: {}}`})
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := w.WriteHeader(&tar.Header{Name: "imported", Mode: 0o640, Uid: 7}); err != nil || w.Close() != nil {
		t.Fatal("cannot write the archive: ", err)
	}
	c.CLI(t, n, "projects", "create", "shop")
	cmd := n.Command(t, "volume", "import", "shop", "data", "-", "--yes", "--server", c.URL(n), "--token", c.Token)
	cmd.Stdin = &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	imported := func(d fsm.Deployment) error {
		engine := n.Engine[len(n.Engine)-1]
		found := harness.DockerFields(t, "-H", engine, "ps", "-q", "--filter", "label=kontiki.role=app", "--filter", "label=kontiki.deployment="+fsm.ChildID(d.ID, "web"))
		if len(found) != 1 {
			return fmt.Errorf("no running container among %v", found)
		}
		out, err := exec.CommandContext(t.Context(), "docker", "-H", engine, "cp", found[0]+":/data/imported", "-").Output()
		if err != nil {
			return err
		}
		if h, err := tar.NewReader(bytes.NewReader(out)).Next(); err != nil || h.Uid != 7 || h.Mode&0o777 != 0o640 {
			return fmt.Errorf("the file is %+v: %w", h, err)
		}
		return nil
	}
	live := c.AwaitStatus(t, c.DeploySource(t, "shop", api.Deploy{Git: &fsm.Git{URL: r.Dir}}), fsm.StatusActive)
	if err := imported(live); err != nil {
		t.Fatal(err)
	}
	c.CLI(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	preview := c.AwaitStatus(t, c.DeploySource(t, "shop", api.Deploy{Preview: true, Git: &fsm.Git{URL: r.Dir}}), fsm.StatusPreview)
	if imported(preview) == nil {
		t.Fatal("the new preview has the live data")
	}
	c.CLI(t, n, "volume", "restore", "shop", "--snapshot", "2", "--preview", fmt.Sprint(preview.Number), "--yes")
	harness.Await(t, "the preview runs with the data", time.Minute, func() error { return imported(preview) })
}
