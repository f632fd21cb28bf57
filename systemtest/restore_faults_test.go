//go:build faults

package systemtest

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
)

// awaitRestore waits until the restore of "db" has ended in the given phase, and its staged data has been deleted.
func (db *database) awaitRestore(t *testing.T, phase fsm.RestorePhase) *fsm.Restore {
	t.Helper()
	r := db.awaitSnapshots(t, "the restore ends", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool { return !all.Restore.Active() }).Restore
	if r.Phase != phase {
		t.Fatalf("the restore is %+v, want phase %s", r, phase)
	}
	await(t, "the staging volume is removed", 2*time.Minute, func() error {
		if left := dockerWords(t, "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+db.id, "--filter", "label=kontiki.stage"); len(left) > 0 {
			return fmt.Errorf("found %v", left)
		}
		return nil
	})
	return r
}

func (db *database) startRestore(t *testing.T, through *node, number uint64) (r *fsm.Restore) {
	t.Helper()
	await(t, "the restore is accepted", time.Minute, func() error {
		started, err := db.client(t, through).RestoreSnapshot(t.Context(), "db", number, api.RestoreSnapshot{Confirm: "db"})
		r = started.Restore
		return err
	})
	return r
}

func (db *database) wantCount(t *testing.T, want string) {
	t.Helper()
	if got := db.awaitSQL(t, db.owner, "SELECT count(*) FROM entries"); got != want {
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
	db := startDatabase(t, startCluster(t, 3, options{engines: machine, env: func(n *node) []string { return n.faultEnv(t, kills) }}), api.Spec{})
	other := db.others(db.owner)[0]
	db.awaitSQL(t, db.owner, "INSERT INTO entries SELECT generate_series(1, 100)")
	db.awaitCopies(t, db.snapshot(t), 3)
	db.awaitSQL(t, db.owner, "INSERT INTO entries SELECT generate_series(101, 200)")
	volumes, err := db.client(t).Volumes(t.Context(), "db")
	if err != nil {
		t.Fatal(err)
	}
	volume, file := volumes.Items[0].Name, filepath.Join(t.TempDir(), "data.tar")
	db.kontiki(t, other, "volume", "export", "db", volume, "-o", file)
	archive, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	db.awaitSQL(t, db.owner, "INSERT INTO entries SELECT generate_series(201, 300)")
	running := db.containers(t)

	// A full disk: the staging volume is replaced by a small tmpfs before the node creates it.
	var r *fsm.Restore
	db.crash(t, db.owner, "volume.stage.before", func() { r = db.startRestore(t, other, 1) }, func() {
		name := dockerWords(t, "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+db.id, "--filter", "label=kontiki.volume="+volume)[0]
		args := []string{"volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "-o", "o=size=8m"}
		for _, label := range []string{"cluster=" + db.id, "node=" + db.owner.name, "project=db", "managed=true", "stage=" + r.ID} {
			args = append(args, "--label", "kontiki."+label)
		}
		dockerWords(t, append(args, strings.Replace(name, "_"+volume+"_", "_stage."+strings.ToLower(r.ID)+"_", 1))...)
	})
	wantText(t, db.awaitRestore(t, fsm.RestoreFailed).Error, "space")

	db.owner.arm(t, "volume.discard.before")
	db.crash(t, db.owner, "volume.stage.after", func() { db.startRestore(t, other, 1) }, func() {
		await(t, "the restore is canceled", time.Minute, func() error {
			_, err := db.client(t, other).CancelRestore(t.Context(), "db")
			return err
		})
		db.owner.start(t)
		db.owner.awaitFired(t, "volume.discard.before")
		<-db.owner.ended
	})
	db.awaitRestore(t, fsm.RestoreCanceled)

	if _, err := db.client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewReader(archive[:len(archive)-1024])); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("importing a truncated archive: %v", err)
	}
	db.crash(t, other, "volume.import.after", func() {
		if _, err := db.client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewReader(archive)); err == nil {
			t.Error("a killed node accepted the import")
		}
	}, func() {})
	if now := db.containers(t); !slices.Equal(now, running) {
		t.Errorf("the container %v was replaced by %v", running, now)
	}
	db.wantCount(t, "300")

	points := []string{"restore.report.before", "volume.switch.before", "volume.switch.after"}
	for _, point := range points {
		db.owner.arm(t, point)
	}
	if _, err := db.client(t, other).ImportVolume(t.Context(), "db", volume, api.ImportVolume{}, bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	for _, point := range points {
		db.owner.awaitFired(t, point)
		<-db.owner.ended
		db.owner.start(t)
	}
	db.awaitReady(t, db.owner)
	previous := db.awaitRestore(t, fsm.RestoreComplete).Previous
	db.wantCount(t, "200")

	await(t, "the restore on another node is accepted", time.Minute, func() error {
		_, err := db.client(t, other).RestoreSnapshot(t.Context(), "db", previous, api.RestoreSnapshot{To: other.name, Confirm: "db"})
		return err
	})
	db.awaitRestore(t, fsm.RestoreComplete)
	first := db.owner
	db.owner = other
	db.wantCount(t, "300")

	wantText(t, db.kontiki(t, other, "volume", "restore", "db", "--snapshot", "1", "--into", "copy", "--to", first.name, "--yes"), "Restored snapshot 1 of project db")
	db.ends(t, db.cluster.image(t, "copy", db.image, api.Spec{}), fsm.StatusActive)
	db.owner = first
	db.wantCount(t, "100")
}

// An archive is imported before a Compose application first starts, and its snapshot is restored into a preview.
func TestImportBeforeFirstStartAndRestoreIntoPreview(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	c, r := shopRepository(t)
	n := c.nodes[0]
	r.commit(map[string]string{"compose.yaml": `
services:
  web: {build: app, command: [web, EUR], expose: [8080], volumes: ["data:/data"]}
volumes: {data: {}}`})
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := w.WriteHeader(&tar.Header{Name: "imported", Mode: 0o640, Uid: 7}); err != nil || w.Close() != nil {
		t.Fatal("cannot write the archive: ", err)
	}
	c.kontiki(t, n, "projects", "create", "shop")
	cmd := n.command(t, "volume", "import", "shop", "data", "-", "--yes", "--server", c.url(n), "--token", c.token)
	cmd.Stdin = &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	imported := func(d fsm.Deployment) error {
		engine := n.engine[len(n.engine)-1]
		found := dockerWords(t, "-H", engine, "ps", "-q", "--filter", "label=kontiki.role=app", "--filter", "label=kontiki.deployment="+fsm.ChildID(d.ID, "web"))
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
	live := c.ends(t, c.source(t, "shop", api.Deploy{Git: &fsm.Git{URL: r.dir}}), fsm.StatusActive)
	if err := imported(live); err != nil {
		t.Fatal(err)
	}
	c.kontiki(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	preview := c.ends(t, c.source(t, "shop", api.Deploy{Preview: true, Git: &fsm.Git{URL: r.dir}}), fsm.StatusPreview)
	if imported(preview) == nil {
		t.Fatal("the new preview has the live data")
	}
	c.kontiki(t, n, "volume", "restore", "shop", "--snapshot", "2", "--preview", fmt.Sprint(preview.Number), "--yes")
	await(t, "the preview runs with the data", time.Minute, func() error { return imported(preview) })
}
