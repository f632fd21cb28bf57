package project

//lint:file-ignore SA1019 Backups use X25519 keys.

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/blob"
	"kontiki/internal/secret"
	"kontiki/internal/secret/secrettest"
	"kontiki/internal/volume/remote"
	"kontiki/pki"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

func newCluster(t *testing.T) (*fsmtest.Log, *secret.Keyring, *secret.Sealer) {
	keys, id, err := secret.Create(t.TempDir())
	must(t, err)
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.SecretKey{Key: id})
	return log, keys, secret.NewSealer(secret.Config{Keys: keys, State: log.State})
}

// backUp writes a backup with the given volume data by project, and without blobs.
func backUp(t *testing.T, log *fsmtest.Log, keys *secret.Keyring, data map[string]string) Options {
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	var state, file bytes.Buffer
	_, err = log.Snapshot().(*fsm.Snapshot).WriteTo(&state)
	must(t, err)
	ca, err := pki.NewCA("source")
	must(t, err)
	c := backup.Content{Cluster: "source", Level: fsm.Level8, Keys: backup.Keys{CACert: ca.Cert, CAKey: ca.Key, Secrets: keys.Keys()}, State: &state, StateSize: int64(state.Len())}
	byDigest := map[string]string{}
	for project, content := range data {
		byDigest[digestOf([]byte(content))] = content
		c.Data = append(c.Data, backup.VolumeData{Project: project, Node: "n1", Names: []string{"data"}, Digest: digestOf([]byte(content)), Size: int64(len(content))})
	}
	c.Blob = func(b backup.Blob) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(byDigest[b.Digest])), nil
	}
	must(t, backup.Write(&file, []age.Recipient{identity.Recipient()}, c))
	o := Options{File: filepath.Join(t.TempDir(), "backup"), With: backup.Openers{identity}, NoSnapshots: true}
	must(t, os.WriteFile(o.File, file.Bytes(), 0o600))
	return o
}

func TestOneProjectMovesToAClusterWithOtherKeys(t *testing.T) {
	source, keys, sealer := newCluster(t)
	planted := secrettest.Planted{Env: "variable", Credential: "credential of the cluster", Hook: "webhook"}
	secrettest.Plant(t, sealer, planted, func(bodies ...fsm.Body) { source.Must(t, bodies...) })
	source.Must(t, fsm.PreviewsEnable{Project: "hello"}, fsm.PreviewsEnv{Project: "hello", Set: source.State().Project("hello").Env})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	source.DeployImage(t, "hello", "n1", spec)
	source.DeployImage(t, "other", "n1", spec)
	o := backUp(t, source, keys, map[string]string{"hello": "own data", "other": "foreign data"})

	o.Project = "absent"
	if _, err := Open(t.Context(), o); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("a project that is not in the backup: %v", err)
	}
	o.Project = "hello"
	a, err := Open(t.Context(), o)
	must(t, err)
	defer a.Stop()
	_, err = a.Seek(0, io.SeekStart)
	must(t, err)
	sent, err := io.ReadAll(a)
	must(t, err)
	if int64(len(sent)) != a.Size || bytes.Contains(sent, []byte("foreign data")) || bytes.Contains(sent, []byte(planted.Credential)) {
		t.Errorf("the archive has %d bytes instead of %d, or something that is not the project's", len(sent), a.Size)
	}

	target, keys, sealer := newCluster(t)
	im := &Importer{State: target.State, Secrets: sealer, Stage: func(_ context.Context, r io.Reader, names []string) (fsm.KeptVolumes, func(), error) {
		rotated, err := keys.Generate() // during the upload
		must(t, err)
		target.Must(t, fsm.SecretKey{Key: rotated})
		content, err := io.ReadAll(r)
		return fsm.KeptVolumes{Digest: digestOf(content), Size: int64(len(content)), Names: names, Holder: "n1"}, func() {}, err
	}}
	commit := func(b fsm.ProjectImport, _ []fsm.SnapshotsImport, _ []string) error {
		if b.Project.Hook.Secret.Key != target.State().Cluster().SecretKey {
			t.Error("a secret is encrypted with a retired key")
		}
		return target.Try(b)
	}
	if im.Import(t.Context(), "hello", bytes.NewReader(sent[:len(sent)-600]), commit) == nil || im.Import(t.Context(), "other", bytes.NewReader(sent), commit) == nil {
		t.Error("a truncated archive or one of another project was accepted")
	}
	must(t, im.Import(t.Context(), "hello", bytes.NewReader(sent), commit))
	if !target.State().Project("hello").PreviewsEnabled() {
		t.Error("the preview settings were lost")
	}
	credential, err := sealer.SealSecret(t.Context(), "credential/forge", planted.Credential)
	must(t, err)
	target.Must(t, fsm.CredentialSet{Name: "forge", Type: fsm.CredentialGit, Server: "git.example.org", Username: "me", Secret: credential})
	secrettest.Check(t, sealer, target.State(), planted)
	if p := target.State().Project("hello"); p.Active == "" || !p.Restoring(p.Volumes[0]) || p.Kept[0].Digest != digestOf([]byte("own data")) || target.State().Project("other") != nil {
		t.Errorf("the project is %+v", p)
	}
}

func TestEveryBackupHasTheCatalogKey(t *testing.T) {
	first, err := pki.NewCA("cluster")
	must(t, err)
	next, err := first.Successor()
	must(t, err)
	older, err := catalogKey(backup.Keys{CACert: first.Cert, CAKey: first.Key}, "db")
	must(t, err)
	newer, err := catalogKey(backup.Keys{CACert: next.Cert, CAKey: next.Key}, "db")
	must(t, err)
	if !bytes.Equal(older, newer) {
		t.Error("replacing the CA changes the catalog key")
	}
}

func TestSnapshotsThatTheBackupListsMustBeFound(t *testing.T) {
	target, _, sealer := newCluster(t)
	im := &Importer{State: target.State, Secrets: sealer, Snapshots: &remote.Storage{State: target.State}}
	for _, inS3 := range []bool{false, true} {
		_, _, _, err := im.commands(t.Context(), contents{CatalogKey: []byte("key"), InS3: inS3}, fsm.ProjectImport{Project: fsm.Project{Volumes: []fsm.VolumeRecord{{Name: "data"}}}})
		if (err != nil) != inS3 || inS3 && !strings.Contains(errs.From(err).Hint, "--no-snapshots") {
			t.Errorf("in S3 %t: %v", inS3, err)
		}
	}
}

func TestABackupWithoutVolumesLooksForSnapshots(t *testing.T) {
	source, keys, sealer := newCluster(t)
	sealed, err := sealer.SealSecret(t.Context(), "credential/s3", "secret")
	must(t, err)
	source.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "access", Secret: sealed})
	settings := source.State().Settings()
	settings.BackupCredential, settings.SnapshotsTo = "s3", "s3://bucket/snapshots/"
	source.Must(t, fsm.SettingsPut{From: source.State().Cluster().ModifyIndex, Settings: settings})
	o := backUp(t, source, keys, nil)
	o.Project, o.NoSnapshots = "shop", false
	a, err := Open(t.Context(), o)
	must(t, err)
	defer a.Stop()
	_, err = a.Seek(0, io.SeekStart)
	must(t, err)

	target, _, sealer := newCluster(t) // it has no credential for the bucket
	im := &Importer{State: target.State, Secrets: sealer, Snapshots: &remote.Storage{State: target.State}}
	must(t, im.Import(t.Context(), "shop", a, func(b fsm.ProjectImport, _ []fsm.SnapshotsImport, warnings []string) error {
		if len(warnings) != 1 || !strings.Contains(warnings[0], "backup_credential is not set") {
			t.Errorf("the warnings are %q", warnings)
		}
		return target.Try(b)
	}))
}

func TestADeploymentNeedsItsArtifactButNotItsSource(t *testing.T) {
	source, content := digestOf([]byte("source")), digestOf([]byte("content"))
	b := fsm.ProjectImport{Deployments: []fsm.Deployment{{Source: fsm.Source{Digest: source}, Artifact: &fsm.Artifact{Content: content}}}}
	for digest, want := range map[string]bool{source: false, content: true} {
		if got := hasContent(backup.Manifest{Blobs: []backup.Blob{{Digest: digest}}}, b); got != want {
			t.Errorf("with the blob %s: got %t", digest, got)
		}
	}
}

func FuzzArchive(f *testing.F) {
	f.Add([]byte(`{"cluster":"c1"}`), fsm.ProjectImport{Project: fsm.Project{Name: "db"}, Deployments: []fsm.Deployment{{ID: "a"}}}.Encode())
	state := fsm.New().State()
	f.Fuzz(func(t *testing.T, list, definition []byte) {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for i, content := range [][]byte{list, definition} {
			must(t, w.WriteHeader(&tar.Header{Name: []string{nameContents, nameDefinition}[i], Size: int64(len(content))}))
			_, err := w.Write(content)
			must(t, err)
		}
		_, b, err := readHead(tar.NewReader(&archive))
		if err == nil && state.CheckProjectImport(b) == nil && fsm.CheckName("project", b.Project.Name) != nil {
			t.Errorf("accepted the project %q", b.Project.Name)
		}
	})
}

func TestAWebhookIsNotRestoredWithoutTheAccessRules(t *testing.T) {
	for _, networks := range [][]string{nil, {"10.0.0.0/8"}} {
		source, keys, sealer := newCluster(t)
		secrettest.Plant(t, sealer, secrettest.Planted{Env: "variable", Credential: "credential", Hook: "webhook"}, func(bodies ...fsm.Body) { source.Must(t, bodies...) })
		spec := fsm.DefaultSpec()
		spec.Edge.Access.Networks = networks
		id := fsm.NewID()
		source.Must(t, fsm.DeploymentCreate{ID: id, Project: "hello", Spec: spec, Nodes: []string{"n1"},
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf([]byte("site")), Size: 4, Format: "tar"}})
		source.Run(t, id, "n1", func(d *fsm.Deployment, r *fsm.StepReport) {
			if r.Artifact != nil {
				r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: d.Source.Digest, Format: "tar", Manifest: d.Source.Digest}
			}
		})
		o := backUp(t, source, keys, nil)
		o.Project = "hello"
		a, err := Open(t.Context(), o)
		must(t, err)
		a.Stop()
		if restricted := networks != nil; a.Live != nil || a.LostAccess != restricted || (a.Project.Hook == nil) != restricted || a.LostHook != restricted {
			t.Errorf("networks %v: live %t, lost access %t, webhook %v", networks, a.Live != nil, a.LostAccess, a.Project.Hook)
		}
	}
}

func TestAWebhookIsNotRestoredWithoutTheVolumes(t *testing.T) {
	source, keys, sealer := newCluster(t)
	secrettest.Plant(t, sealer, secrettest.Planted{Env: "variable", Credential: "credential", Hook: "webhook"}, func(bodies ...fsm.Body) { source.Must(t, bodies...) })
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	source.Must(t, fsm.DeploymentCreate{ID: id, Project: "hello", Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf([]byte("app")), Size: 3, Format: "tar"}})
	source.Run(t, id, "n1", func(d *fsm.Deployment, r *fsm.StepReport) {
		if r.Artifact != nil {
			r.Artifact.Content, r.Artifact.Format = d.Source.Digest, fsm.FormatImage // the backup lacks it
		}
	})
	o := backUp(t, source, keys, nil)
	o.Project = "hello"
	a, err := Open(t.Context(), o)
	must(t, err)
	if a.Stop(); a.Live != nil || a.LostAccess || !a.LostHook || a.Project.Hook != nil {
		t.Errorf("live %t, lost access %t, webhook %v", a.Live != nil, a.LostAccess, a.Project.Hook)
	}
}

func TestABlobThatWasRemovedDuringTheUploadIsStoredAgain(t *testing.T) {
	store, err := blob.Open(t.TempDir())
	must(t, err)
	im := &Importer{PutBlob: func(ctx context.Context, r io.Reader) (fsm.Held, error) {
		ref, err := store.Put(ctx, r, 0)
		return fsm.Held{Digest: ref.Digest}, err
	}}
	held, err := im.PutBlob(t.Context(), bytes.NewReader([]byte("source")))
	must(t, err)
	hold, err := store.Hold()
	must(t, err)
	must(t, errors.Join(hold.Add(held.Digest), hold.Add(held.Digest), store.Remove(held.Digest)))
	must(t, im.storeAgain(t.Context(), hold, map[string]time.Time{held.Digest: time.Now().Add(-time.Minute)}))
	must(t, store.Verify(t.Context(), held.Digest, nil))
}
