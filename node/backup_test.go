package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
)

// A cluster restored from a scheduled backup creates new backups and leaves the earlier ones alone, because the
// original cluster may still be running.
func TestScheduledBackupIsRestored(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	deploy(t, c, "shop", "as it was")
	public, private, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	to := t.TempDir()
	if _, err := c.UpdateSettings(t.Context(), map[string]any{"backup_to": to, "backup_every": "24h", "backup_keep": 1, "backup_recipients": []string{public}}); err != nil {
		t.Fatal(err)
	}
	old := awaitBackup(t, first, "")
	file := filepath.Join(to, old.Name)
	if info, err := os.Stat(file); err != nil || info.Size() != old.Size || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file is %+v, and the state has %+v: %v", info, old, err)
	}
	with, err := backup.With("", private)
	if err != nil {
		t.Fatal(err)
	}
	next := config(filepath.Join(t.TempDir(), "n2"))
	if _, err := Restore(t.Context(), RestoreOptions{Config: next, NodeID: "n2", With: with, Open: func() (io.ReadCloser, error) { return os.Open(file) }}); err != nil {
		t.Fatal(err)
	}
	second := start(t, next)
	if b := awaitBackup(t, second, old.ID); b.Name == old.Name || b.Node != "n2" {
		t.Errorf("the restored cluster created %+v", b)
	}
	if _, err := os.Stat(file); err != nil {
		t.Errorf("the backup that it was restored from: %v", err)
	}
	await(t, "the site to be served", func() error { return wantPage(second, "shop", "as it was") })
}

// awaitBackup waits for a backup other than but, and returns the newest one.
func awaitBackup(t *testing.T, n *started, previous string) (last fsm.Backup) {
	t.Helper()
	await(t, "a backup", func() error {
		b := n.fsm.State().LastBackup()
		if b == nil || b.ID == previous {
			return errs.New(errs.Unavailable, "there is none yet")
		}
		last = *b
		return nil
	})
	return last
}

// The abandoned nodes may come back and prune the same list. A recovered cluster creates its own backup immediately,
// unless the share with the earlier backups is not mounted.
func TestRecoveredClusterKeepsEarlierBackups(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	second := join(t, c, first, "n2")
	public, _, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	to, away := filepath.Join(t.TempDir(), "share"), filepath.Join(t.TempDir(), "away")
	if err := os.Mkdir(to, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := c.UpdateSettings(t.Context(), map[string]any{"backup_to": to, "backup_every": "24h", "backup_keep": 1, "backup_recipients": []string{public}}); err != nil {
		t.Fatal(err)
	}
	old := awaitBackup(t, first, "")
	for _, n := range []*started{second, first} {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Recover(t.Context(), RecoverOptions{DataDir: cfg.DataDir}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Rename(to, away), os.Mkdir(to, 0o700)); err != nil {
		t.Fatal(err)
	}
	first = start(t, cfg)
	await(t, "the backup to fail", func() error {
		if b := first.fsm.State().OpenBackup(); b == nil || !strings.Contains(b.Message, "contains none of the 1 backups") {
			return fmt.Errorf("it is %+v", b)
		}
		return nil
	})
	if err := errors.Join(os.Remove(to), os.Rename(away, to)); err != nil {
		t.Fatal(err)
	}
	c = dial(t, created.Token, first)
	last := ""
	for range 2 {
		if _, err := c.AskBackup(t.Context()); err != nil {
			t.Fatal(err)
		}
		last = awaitBackup(t, first, last).ID
	}
	await(t, "its own older backup to be removed", func() error {
		for b := range first.fsm.State().Backups() {
			if b.ID != old.ID && b.ID != last {
				return fmt.Errorf("there is %+v", b)
			}
		}
		return nil
	})
	if b := first.fsm.State().Backup(old.ID); b == nil || !b.Former {
		t.Errorf("the list has %+v", b)
	}
	if _, err := os.Stat(filepath.Join(to, old.Name)); err != nil {
		t.Errorf("the earlier backup: %v", err)
	}
}

func TestNoNodeWritesToAnUnmountedBackupFolder(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	join(t, c, first, "n2")
	await(t, "n2 to be ready", func() error {
		if n := first.fsm.State().Node("n2"); n == nil || !n.TakesWork() {
			return fmt.Errorf("it is %+v", n)
		}
		return nil
	})
	public, _, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	to := t.TempDir()
	if _, err := c.UpdateSettings(t.Context(), map[string]any{"backup_to": to, "backup_every": "24h", "backup_recipients": []string{public}}); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(to, awaitBackup(t, first, "").Name)); err != nil { // an empty mount point
		t.Fatal(err)
	}
	refused := map[string]bool{}
	for failures := 1; failures <= 2; failures++ {
		asked, err := c.AskBackup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		await(t, "the backup to fail", func() error {
			b := first.fsm.State().Backup(asked.ID)
			if b == nil || b.Failures != failures || !strings.Contains(b.Message, "contains none of the 1 backups") {
				return fmt.Errorf("it is %+v", b)
			}
			refused[b.Node] = true
			return nil
		})
	}
	if files, err := os.ReadDir(to); err != nil || len(files) > 0 || len(refused) != 2 {
		t.Errorf("nodes %v refused the folder, and it contains %v: %v", refused, files, err)
	}
}

func TestABackupWithoutABlobIsRefusedUnlessAllowed(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	n := start(t, cfg)
	c := dial(t, created.Token, n)
	deploy(t, c, "shop", "text")
	for b := range n.fsm.State().Blobs() {
		if err := n.blobs.Local.Remove(b.Digest); err != nil {
			t.Fatal(err)
		}
	}
	public, private, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	in := api.Backup{Recipients: []string{public}}
	if _, _, err := n.backupCreator.Backup(t.Context(), in); errs.CodeOf(err) != errs.Conflict || !strings.Contains(errs.From(err).Hint, "--allow-incomplete") {
		t.Errorf("without allow_incomplete: %v", err)
	}
	var file bytes.Buffer
	in.AllowIncomplete = true
	if _, lacks, err := c.Backup(t.Context(), in, &file); err != nil || !strings.Contains(lacks, "the blob ") {
		t.Fatalf("with allow_incomplete it lacks %q: %v", lacks, err)
	}
	with, err := backup.With("", private)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := VerifyBackup(&file, with); err != nil || !m.Incomplete() {
		t.Errorf("verify returns %+v: %v", m, err)
	}
	for b := range n.fsm.State().Blobs() {
		if r, err := n.cluster.Propose(t.Context(), fsm.NewCommand(fsm.BlobHeld{Node: "n1", Digest: b.Digest, Gone: true}, "root")); err != nil || r.Err != nil {
			t.Fatal(r.Err, err)
		}
	}
	if _, _, err := n.backupCreator.Backup(t.Context(), api.Backup{Recipients: in.Recipients}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("once the state has forgotten the blobs: %v", err)
	}
}
