package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/testtier"
	"kontiki/internal/blob"
	"kontiki/internal/secret"
	"kontiki/pki"
)

// A random cluster is backed up, verified and restored, and the two states are compared. KONTIKI_SEED=n repeats a run.
func TestSystemARandomClusterSurvivesBackupAndRestore(t *testing.T) {
	testtier.Slow(t)
	seed := rand.Uint64()
	if text := os.Getenv("KONTIKI_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("KONTIKI_SEED=%d", seed)
	for i, level := range []fsm.Level{fsm.LevelNewest, fsm.LevelNewest, fsm.Level7} {
		source := newRandomCluster(t, rand.New(rand.NewPCG(seed, uint64(i))), level)
		content := source.content(t)
		cfg, err := verifyAndRestore(t, content)
		if err != nil {
			t.Fatalf("level %d: %v", level, err)
		}
		restored := openRestored(t, cfg)
		if level == fsm.LevelNewest {
			requireEverySpecField(t, restored.State())
			if restored.State().PassthroughOwner("tls.example.org") == nil || !restored.State().HasPassthrough() {
				t.Error("the passthrough route was not restored")
			}
		}
		compareTables(t, source.FSM, restored)
		compareFiles(t, source, restored.State(), cfg)
	}
}

func TestVerifyRejectsWhatRestoreRejects(t *testing.T) {
	testtier.Slow(t)
	source := newRandomCluster(t, rand.New(rand.NewPCG(1, 1)), fsm.LevelNewest)
	for name, damage := range map[string]func(*backup.Content){
		"a later level":      func(c *backup.Content) { c.Level = fsm.LevelNewest + 1 },
		"an invalid CA":      func(c *backup.Content) { c.Keys.CAKey = nil },
		"an invalid key":     func(c *backup.Content) { c.Keys.Secrets = map[string][]byte{"k": {1}} },
		"an invalid state":   func(c *backup.Content) { c.State, c.StateSize = strings.NewReader("x"), 1 },
		"an invalid volume":  func(c *backup.Content) { c.Data[0].Names = []string{"../x"} },
		"an unknown project": func(c *backup.Content) { c.Data[0].Project = "unknown" },
		"an invalid archive": func(c *backup.Content) { c.Data[0].Digest, c.Data[0].Size = c.Blobs[0].Digest, c.Blobs[0].Size },
	} {
		content := source.content(t)
		damage(&content)
		cfg, err := verifyAndRestore(t, content)
		if _, left := os.Stat(cfg.DataDir); err == nil || !os.IsNotExist(left) {
			t.Errorf("%s: restore returns %v; the data directory: %v", name, err, left)
		}
	}
}

// verifyAndRestore writes a backup and restores it. Verify must agree with the result.
func verifyAndRestore(t *testing.T, content backup.Content) (Config, error) {
	t.Helper()
	public, private, err := backup.NewKey(time.Now())
	must(t, err)
	to, err := backup.For("", []string{public})
	must(t, err)
	with, err := backup.With("", private)
	must(t, err)
	var file bytes.Buffer
	must(t, backup.Write(&file, to, content))
	cfg := config(filepath.Join(t.TempDir(), "restored"))
	_, verified := VerifyBackup(bytes.NewReader(file.Bytes()), with)
	_, err = Restore(t.Context(), RestoreOptions{Config: cfg, NodeID: "restored", Open: saved(file.Bytes()).open, With: with})
	if errs.CodeOf(verified) != errs.CodeOf(err) {
		t.Errorf("verify returns %v, but restore returns %v", verified, err)
	}
	return cfg, err
}

// openRestored replays the log of a restored node without running the node.
func openRestored(t *testing.T, cfg Config) *fsm.FSM {
	t.Helper()
	id, err := LoadIdentity(cfg.DataDir)
	must(t, err)
	bundle, err := pki.Load(cfg.path("tls"))
	must(t, err)
	machine := fsm.New()
	must(t, withSingleVoter(t.Context(), cfg.withDefaults(), id, bundle, machine, time.Minute, func(ctx context.Context, c *cluster.Cluster) error {
		_, err := c.ReadIndex(ctx)
		return err
	}))
	return machine
}

// requireEverySpecField fails for each field of fsm.Spec, at any depth, that no deployment sets.
func requireEverySpecField(t *testing.T, s *fsm.State) {
	t.Helper()
	set := map[string]bool{}
	for d := range s.Deployments("") {
		eachField(reflect.ValueOf(d.Spec), "Spec", func(path string, v reflect.Value) { set[path] = set[path] || !v.IsZero() })
	}
	delete(set, "Spec.Container.Compose.Handover") // the state sets it, and only while a deployment is in progress
	for _, field := range []string{"MayHoldData", "DiscardWrites", "Shared", "UID", "GID", "Mode"} {
		delete(set, "Spec.Container.Runtime.Mounts."+field) // valid only in a compose file's mounts
	}
	for path, covered := range set {
		if !covered {
			t.Errorf("no restored deployment sets %s: add it to randomCluster.spec", path)
		}
	}
}

// compareTables requires objects in every table of the state, and that the restore changed only what it must.
func compareTables(t *testing.T, before, after *fsm.FSM) {
	t.Helper()
	a, b := before.State(), after.State()
	// What must be equal in the tables that a restore changes. All others must be equal byte for byte.
	stable := map[string]func(s *fsm.State) any{
		"Cluster": func(s *fsm.State) any { return []any{s.Cluster().ID, s.Settings(), s.SSO()} },
		"Projects": func(s *fsm.State) any {
			return viewsOf(s.Projects(""), func(p fsm.Project) any {
				p.Kept, p.Volumes, p.Health, p.ModifyIndex = nil, nil, fsm.Condition{}, 0
				return p
			})
		},
		"Deployments": func(s *fsm.State) any {
			return viewsOf(s.Deployments(""), func(d fsm.Deployment) any {
				return []any{d.ID, d.Project, d.Number, d.Status, d.Source, d.Spec, d.Artifact, d.Members}
			})
		},
		"Blobs": func(s *fsm.State) any {
			return viewsOf(s.Blobs(), func(b fsm.Blob) any { return []any{b.Digest, b.Size} })
		},
		"Backups": func(s *fsm.State) any {
			return viewsOf(s.Backups(), func(b fsm.Backup) any { return b.Name + b.Digest })
		},
		"VolumeSnapshots": func(s *fsm.State) any {
			return viewsOf(slices.Values(s.VolumeSnapshots("")), func(v fsm.VolumeSnapshot) any { return []any{v.Ref(), v.Volumes, v.Root} })
		},
		"Jobs": func(s *fsm.State) any {
			return viewsOf(s.Jobs(), func(j fsm.Job) any {
				j.Cursor, j.ModifyIndex = 0, 0
				return j
			})
		},
		"Network": func(s *fsm.State) any { return s.Network().Services },
		// These describe the former nodes, and are checked below.
		"Nodes": nil, "Removed": nil, "JoinTokens": nil, "Repairs": nil, "Tombstones": nil, "Leases": nil, "Trash": nil, "DatabaseGroups": nil,
	}
	source, err := os.ReadFile("../fsm/snapshot.go")
	must(t, err)
	tables := regexp.MustCompile(`\{'(.)', table(\w+),`).FindAllSubmatch(source, -1)
	if len(tables) <= len(stable) {
		t.Fatalf("found only %d tables in fsm/snapshot.go", len(tables))
	}
	was, is := records(t, before), records(t, after)
	for _, table := range tables {
		kind, name := table[1][0], string(table[2])
		view, changes := stable[name]
		switch {
		case len(was[kind]) == 0 && a.Level() == fsm.LevelNewest:
			t.Errorf("table %s is empty: add an object to newRandomCluster", name)
		case !changes && !slices.Equal(was[kind], is[kind]):
			t.Errorf("table %s was %q, and is %q", name, was[kind], is[kind])
		case view != nil && !reflect.DeepEqual(view(a), view(b)):
			t.Errorf("table %s was %+v, and is %+v", name, view(a), view(b))
		}
	}
	for n := range a.Nodes() {
		if b.Node(n.ID) != nil || !b.Removed(n.ID) || b.Network().Nodes[n.ID] != nil {
			t.Errorf("node %s is still a member", n.ID)
		}
		if was, is := a.Lease(n.ID), b.Lease(n.ID); !maps.Equal(was.Projects, is.Projects) { // it may still be running
			t.Errorf("node %s held the leases %v, and holds %v", n.ID, was.Projects, is.Projects)
		}
	}
	if left := is['G']; len(left) > 0 {
		t.Errorf("the trash still lists data of the former nodes: %q", left)
	}
	for g := range b.DatabaseGroups() {
		t.Errorf("a database still has members on the former nodes: %+v", g)
	}
	for n := range a.RemovedNodes() {
		if !b.Removed(n.ID) {
			t.Errorf("the removal of node %s is forgotten", n.ID)
		}
	}
}

func viewsOf[T any](all func(func(*T) bool), view func(T) any) (out []any) {
	for o := range all {
		out = append(out, view(*o))
	}
	return out
}

// records returns the encoded objects of a snapshot by record kind.
func records(t *testing.T, machine *fsm.FSM) map[byte][]string {
	t.Helper()
	var snapshot bytes.Buffer
	_, err := machine.Snapshot().WriteTo(&snapshot)
	must(t, err)
	out := map[byte][]string{}
	for snapshot.Len() > 0 {
		head := snapshot.Next(5)
		out[head[0]] = append(out[head[0]], string(snapshot.Next(int(binary.BigEndian.Uint32(head[1:])))))
	}
	return out
}

// compareFiles checks the restored node's keys, blobs and volume data.
func compareFiles(t *testing.T, source *randomCluster, s *fsm.State, cfg Config) {
	t.Helper()
	read := func(dir, digest string) []byte {
		store, err := blob.Open(cfg.path(dir))
		must(t, err)
		r, err := store.Get(digest)
		must(t, err)
		defer r.Close()
		b, err := io.ReadAll(r)
		must(t, err)
		return b
	}
	if ring, err := secret.Open(cfg.path(secretsDir)); err != nil || !ring.Has(source.keyID) {
		t.Errorf("the encryption key is missing: %v", err)
	}
	if !bytes.Equal(read("blobs", source.blob.Digest), source.blobContent) {
		t.Error("the blob differs")
	}
	for p := range s.Projects("") {
		names, archive := source.engine.names[p.Name], source.engine.archives[p.Name]
		if len(names) == 0 && len(p.Kept) == 0 {
			continue
		}
		if len(p.Kept) != 1 || !slices.Equal(p.Kept[0].Names, names) || !bytes.Equal(read(stagingDir, p.Kept[0].Digest), archive) {
			t.Errorf("project %s had the volumes %v, and keeps %+v", p.Name, names, p.Kept)
		}
		for _, r := range s.Volumes(p) {
			if !p.Restoring(r) {
				t.Errorf("project %s: no data is waiting for %+v", p.Name, r)
			}
		}
		if len(s.Volumes(p)) != len(names) {
			t.Errorf("project %s had the volumes %v, and records %+v", p.Name, names, s.Volumes(p))
		}
	}
}

// eachField calls f for every struct field below v, including those in the elements of slices and maps.
func eachField(v reflect.Value, path string, f func(path string, field reflect.Value)) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			name := fmt.Sprintf("%s.%s", path, v.Type().Field(i).Name)
			f(name, v.Field(i))
			eachField(v.Field(i), name, f)
		}
	case reflect.Pointer:
		eachField(v.Elem(), path, f)
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			eachField(element, path, f)
		}
	}
}
