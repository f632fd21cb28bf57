package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
)

const passphrase = "a passphrase for tests"

// saved is a backup that can be reopened like a file.
type saved []byte

func (s saved) open() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(s)), nil }

func restoreInto(t *testing.T, file saved, cfg Config, id string) (backup.Manifest, error) {
	t.Helper()
	with, err := backup.With(passphrase, "")
	if err != nil {
		t.Fatal(err)
	}
	return Restore(t.Context(), RestoreOptions{Config: cfg, NodeID: id, Open: file.open, With: with})
}

func TestRestoredClusterServesItsProjects(t *testing.T) {
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	second := join(t, c, first, "n2")
	deployed := deploy(t, c, "shop", "as it was")
	if _, err := c.ChangeEnv(t.Context(), "shop", api.EnvChange{Set: map[string]string{"KEY": "a secret value"}}); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	for _, point := range []string{"backup.hold.before", "backup.hold.after"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, _, err := first.backupCreator.Backup(t.Context(), api.Backup{Passphrase: passphrase}); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s did not fire: %v", point, err)
		}
	}
	if err := fault.Arm("backup.write.before"+"=error,"+"backup.write.after"+"=error", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	// The first attempt fails before sending anything, so the client retries. The second fails after sending data.
	if n, _, err := c.Backup(t.Context(), api.Backup{Passphrase: passphrase}, io.Discard); errs.CodeOf(err) != errs.Unavailable || n == 0 {
		t.Errorf("a backup truncated at %d bytes was accepted: %v", n, err)
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	if _, _, err := dial(t, created.Token, second).Backup(t.Context(), api.Backup{Passphrase: passphrase}, &file); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(file.Bytes(), []byte("shop")) {
		t.Error("the file can be read")
	}
	for _, n := range []*started{first, second} {
		// Blob replication uses the same directory in the background.
		await(t, "the temporary files on "+n.ID()+" to be removed", func() error {
			left, err := os.ReadDir(filepath.Join(n.cfg.DataDir, "blobs", "tmp"))
			if err == nil && len(left) > 0 {
				err = fmt.Errorf("backups have left %v", left)
			}
			return err
		})
	}
	for _, n := range []*started{first, second} {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}

	next := config(filepath.Join(t.TempDir(), "n3"))
	next.ClusterAddr = cfg.ClusterAddr // a replacement machine reuses the address
	truncated := saved(file.Bytes()[:file.Len()-100])
	if _, err := restoreInto(t, saved(file.Bytes()), next, "n1"); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("the ID of a former node: %v", err)
	}
	if _, err := restoreInto(t, truncated, cfg, "n3"); errs.CodeOf(err) != errs.Exists { // reported before the file is read
		t.Errorf("the data directory of another node: %v", err)
	}
	if _, err := restoreInto(t, truncated, next, "n3"); errs.CodeOf(err) != errs.StateCorrupt {
		t.Errorf("a truncated file: %v", err)
	}
	if _, err := os.Stat(next.DataDir); !os.IsNotExist(err) {
		t.Errorf("a failed attempt left files: %v", err)
	}
	for _, point := range []string{"restore.before", "restore.after"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := restoreInto(t, saved(file.Bytes()), next, "n3"); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s did not fire: %v", point, err)
		}
		if left, err := os.ReadDir(next.DataDir); err != nil || len(left) > 0 {
			t.Errorf("after %s there is %v: %v", point, left, err)
		}
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	m, err := restoreInto(t, saved(file.Bytes()), next, "n3")
	if err != nil {
		t.Fatal(err)
	}
	if m.Cluster != created.ClusterID || m.Projects != 1 || len(m.Blobs) == 0 {
		t.Errorf("the backup has %+v", m)
	}
	third := start(t, next)
	c = dial(t, created.Token, third) // the original token
	await(t, "the site to be served", func() error { return wantPage(third, "shop", "as it was") })
	p, err := c.Project(t.Context(), "shop")
	if err != nil || p.Active != deployed.ID {
		t.Errorf("the project is %+v: %v", p, err)
	}
	if value, err := third.secrets.Env(t.Context(), third.fsm.State().Project("shop").Env); err != nil || value["KEY"] != "a secret value" {
		t.Errorf("the secret is %q: %v", value["KEY"], err)
	}
	state := third.fsm.State()
	if !state.Removed("n1") || !state.Removed("n2") || state.Node("n3") == nil {
		t.Error("the former nodes are still members")
	}
	deploy(t, c, "shop", "and goes on")
	join(t, c, third, "n4")
}

func TestRecoverCreatesASingleNodeCluster(t *testing.T) {
	cfg, created := initNode(t, "n1")
	first := start(t, cfg)
	c := dial(t, created.Token, first)
	second, third := join(t, c, first, "n2"), join(t, c, first, "n3")
	await(t, "all to vote", func() error { return votes(first, 3) })
	deploy(t, c, "shop", "it survives")
	if _, err := PreviewRecovery(t.Context(), RecoverOptions{DataDir: cfg.DataDir}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("while the node runs: %v", err)
	}
	for _, n := range []*started{second, third, first} {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	found, err := PreviewRecovery(t.Context(), RecoverOptions{DataDir: cfg.DataDir})
	if err != nil || found.Projects != 1 || len(found.Leave) != 2 || found.Index == 0 {
		t.Fatalf("there is %+v: %v", found, err)
	}
	if err := errors.Join(os.WriteFile(cfg.path(recoveryPending), nil, 0o600), checkRecovered(cfg, first.identity)); err != nil {
		t.Fatalf("a recovery that has changed nothing keeps the node from starting: %v", err)
	}
	for _, point := range []string{"recover.copy.before", "recover.copy.after", "recover.alone"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := Recover(t.Context(), RecoverOptions{DataDir: cfg.DataDir}); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s did not fire: %v", point, err)
		}
	}
	if err := fault.Arm("", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(errs.From(err).Hint, "kontiki recover") {
		t.Fatalf("starting the node after an interrupted recovery returned %v", err)
	}
	done, err := Recover(t.Context(), RecoverOptions{DataDir: cfg.DataDir}) // resumes the previous attempt
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(done.Copy); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("others can read the copy: %v %v", info, err)
	}
	if _, err := os.Stat(filepath.Join(done.Copy, "raft", "raft.db")); err != nil {
		t.Errorf("there is no copy: %v", err)
	}
	first = start(t, cfg)
	await(t, "the site to be served", func() error { return wantPage(first, "shop", "it survives") })
	if s := first.fsm.State(); !s.Removed("n2") || !s.Removed("n3") {
		t.Error("the lost nodes are still members")
	}
	deploy(t, dial(t, created.Token, first), "shop", "and goes on")
}

// wantPage compares a project's page with what was deployed.
func wantPage(n *started, project, text string) error {
	got, err := browse(n, project+".kontiki.localhost", "/")
	if err == nil && got != "index.html "+text {
		err = errs.New(errs.Unavailable, "it answers %q", got)
	}
	return err
}

func votes(n *started, want int) error {
	got := 0
	for _, m := range n.cluster.Members() {
		if m.Voter {
			got++
		}
	}
	if got != want {
		return errs.New(errs.Unavailable, "%d nodes vote", got)
	}
	return nil
}

// holdAt blocks the first caller that reaches a fault point until release is called.
func holdAt(t *testing.T, point string) (release func()) {
	t.Helper()
	dir := t.TempDir()
	if err := fault.Arm(point+"=hold", dir); err != nil {
		t.Fatal(err)
	}
	release = sync.OnceFunc(func() {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, point+".release"), nil, 0o600), fault.Arm("", "")); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(release) // before the nodes are stopped, which wait for their work
	return release
}

// A cluster can be backed up during an upgrade, and is restored at the same level. Deployments in progress resume after
// the restore.
func TestSystemABackupOfAnEarlierLevelIsRestored(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level1, fsm.Level5} {
		cfg := config(filepath.Join(t.TempDir(), "n1"))
		created, err := Init(t.Context(), InitOptions{Config: cfg, NodeID: "n1", Level: level})
		if err != nil {
			t.Fatal(err)
		}
		first := start(t, cfg)
		c := dial(t, created.Token, first)
		deploy(t, c, "shop", "as it was")
		active := first.fsm.State().ActiveOf(first.fsm.State().Project("shop"))
		again := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Source: active.Source, Spec: active.Spec, Nodes: []string{"n1"}}
		release := holdAt(t, "agent.copying_files.before")
		if _, err := first.cluster.Propose(t.Context(), fsm.NewCommand(again, "test")); err != nil {
			t.Fatal(err)
		}
		await(t, "the second deployment to be under way", func() error {
			if d := first.fsm.State().Deployment(again.ID); d == nil || d.Phase != fsm.PhaseCopyingFiles {
				return fmt.Errorf("it is %+v", d)
			}
			return nil
		})
		var file bytes.Buffer
		if _, _, err := c.Backup(t.Context(), api.Backup{Passphrase: passphrase}, &file); err != nil {
			t.Fatal(err)
		}
		release()
		if err := first.stop(); err != nil {
			t.Fatal(err)
		}
		next := config(filepath.Join(t.TempDir(), "n2"))
		if m, err := restoreInto(t, saved(file.Bytes()), next, "n2"); err != nil || m.Level != level {
			t.Fatalf("level %d: %+v: %v", level, m, err)
		}
		second := start(t, next)
		await(t, "the site to be served", func() error { return wantPage(second, "shop", "as it was") })
		if got := second.fsm.State().Level(); got != level {
			t.Errorf("it has level %d, want %d", got, level)
		}
		await(t, "the interrupted deployment to be repeated", func() error {
			if d := second.fsm.State().ActiveOf(second.fsm.State().Project("shop")); d.ID != again.ID || !d.Serves("n2") {
				return fmt.Errorf("the project has %+v, and that one is %+v", d, second.fsm.State().Deployment(again.ID))
			}
			return nil
		})
		deploy(t, dial(t, created.Token, second), "shop", "and goes on")
		if err := second.stop(); err != nil {
			t.Error(err)
		}
	}
}

// The test file is a format 1 backup with one site, written by an earlier version.
func TestABackupOfAnEarlierFormatIsRestored(t *testing.T) {
	t.Parallel()
	key, err := os.ReadFile("testdata/format-1.key")
	if err != nil {
		t.Fatal(err)
	}
	with, err := backup.With("", string(key))
	if err != nil {
		t.Fatal(err)
	}
	cfg := config(filepath.Join(t.TempDir(), "n1"))
	m, err := Restore(t.Context(), RestoreOptions{Config: cfg, NodeID: "n1", With: with, Open: func() (io.ReadCloser, error) { return os.Open("testdata/format-1.age") }})
	if err != nil || m.Format != 1 {
		t.Fatalf("format %d: %v", m.Format, err)
	}
	n := start(t, cfg)
	await(t, "the site to be served", func() error {
		got, err := browse(n, "shop.kontiki.localhost", "/")
		if err == nil && got != "<h1>as it was</h1>\n" {
			err = errs.New(errs.Unavailable, "it answers %q", got)
		}
		return err
	})
}
