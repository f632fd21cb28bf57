package snapshotter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/blob"
	"kontiki/internal/peer"
	"kontiki/internal/volume/snapshot"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newHolder returns the snapshotter of n1, which has the volume of the project "db". The other nodes are ready.
func newHolder(t *testing.T, others ...string) (*Snapshotter, *fsmtest.Log) {
	nodes := []fsm.Node{{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}}
	for _, id := range others {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	for _, id := range others {
		log.Must(t, fsm.NodeStatus{ID: id, State: fsm.NodeReady})
	}
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	return &Snapshotter{Node: "n1", Replica: log.FSM, Propose: log.Propose, Store: newStore(t), Logger: slog.New(slog.DiscardHandler),
		CatchUp: func(context.Context) error { return nil }}, log
}

func newStore(t *testing.T) *snapshot.Store {
	store, err := snapshot.Open(t.TempDir())
	must(t, err)
	store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	return store
}

// addSnapshot stores and reports a snapshot with one pack.
func addSnapshot(t *testing.T, log *fsmtest.Log, store *snapshot.Store, manifest, pack string) (*fsm.VolumeSnapshot, blob.Ref) {
	put := func(content []byte) blob.Ref {
		ref, err := store.Blobs.Put(t.Context(), bytes.NewReader(content), 0)
		must(t, err)
		return ref
	}
	packRef := put([]byte(pack))
	root, err := json.Marshal(snapshot.Root{Version: snapshot.Version, Manifest: put([]byte(manifest)), Packs: []snapshot.Pack{{Ref: packRef}}})
	must(t, err)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	number := log.State().Project("db").LastSnapshot
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", number).Ref(), Root: put(root).Digest})
	return log.State().VolumeSnapshot("db", number), packRef
}

// frozenPeers serves the files of a store from every node except n2, which never responds.
type frozenPeers struct{ store *snapshot.Store }

func (p frozenPeers) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Hostname() == "n2" {
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	}
	f, err := p.store.Blobs.Get(strings.TrimPrefix(r.URL.Path, "/snapshots/blobs/"))
	return &http.Response{StatusCode: http.StatusOK, Body: f, ContentLength: -1}, err
}

func TestAFrozenNodeDelaysAFetchOnlyOnce(t *testing.T) {
	for name, c := range map[string]struct {
		others []string
		state  fsm.NodeState // of n2
		delay  time.Duration
	}{
		"another node": {[]string{"n2", "n3"}, fsm.NodeReady, time.Minute},
		"not ready":    {[]string{"n2", "n3"}, fsm.NodeAway, 0},
		"S3":           {[]string{"n2"}, fsm.NodeReady, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, log := newHolder(t, c.others...)
				source := newStore(t)
				v, _ := addSnapshot(t, log, source, "manifest", "pack")
				log.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n2"}, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: "s3://bucket/db"}, fsm.NodeStatus{ID: "n2", State: c.state})
				m.Peers = peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: frozenPeers{source}}}, Addr: func(id string) (string, bool) { return id + ":1", true }}
				m.DownloadS3 = func(_ context.Context, _, digest string, read func(io.Reader) error) error {
					if len(c.others) > 1 {
						t.Error("S3 was preferred to a node")
					}
					f, err := source.Blobs.Get(digest)
					must(t, err)
					defer f.Close()
					return read(f)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				start := time.Now()
				if err := m.fetch(ctx, log.State().VolumeSnapshot("db", 1), map[string]bool{}, nil); err != nil || time.Since(start) != c.delay {
					t.Errorf("the fetch took %s, want %s: %v", time.Since(start), c.delay, err)
				}
			})
		})
	}
}

func TestAFirstCopyOutlivesItsSnapshot(t *testing.T) {
	m, log := newHolder(t, "n3")
	source := newStore(t)
	m.Node, m.Peers = "n3", peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: frozenPeers{source}}}, Addr: func(id string) (string, bool) { return id + ":1", true }}
	first, pack := addSnapshot(t, log, source, "first", "pack")
	must(t, m.fetch(t.Context(), first, map[string]bool{}, nil))
	addSnapshot(t, log, source, "second", "pack")
	log.Must(t, fsm.SnapshotDelete{Project: "db", Number: first.Number})
	var w maintenance
	m.fetchNewRoots(t.Context(), &w)
	must(t, m.collect(t.Context(), &w))
	if _, err := m.Store.Blobs.Stat(pack.Digest); err != nil || m.hasRoot(first) {
		t.Errorf("the shared pack: %v; the deleted snapshot's root is kept: %t", err, m.hasRoot(first))
	}
}

func TestDamageWithdrawsEverySnapshotThatUsesThePack(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"changed": func(path string) error {
			return errors.Join(os.Remove(path), os.WriteFile(path, []byte("damaged"), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, log := newHolder(t)
				_, pack := addSnapshot(t, log, m.Store, "first", "shared")
				newer, _ := addSnapshot(t, log, m.Store, "second", "shared")
				addSnapshot(t, log, m.Store, "third", "intact")
				go m.maintain(t.Context())
				synctest.Wait()
				f, err := m.Store.Blobs.Get(pack.Digest)
				must(t, err)
				must(t, errors.Join(f.Close(), damage(f.(*os.File).Name())))
				if m.fetch(t.Context(), newer, map[string]bool{}, nil) == nil { // as a restore does
					t.Fatal("the damage was not found")
				}
				time.Sleep(2 * retryDelay)
				for _, v := range log.State().VolumeSnapshots("db") {
					if (len(v.Copies) > 0) != (v.Number == 3) {
						t.Errorf("snapshot %d has the copies %v", v.Number, v.Copies)
					}
				}
			})
		})
	}
}

func TestACopyWithoutItsRootKeepsItsPacksAndBlocksNoCollection(t *testing.T) {
	for name, content := range map[string][]byte{"missing": nil, "changed": []byte("damaged")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, log := newHolder(t)
				log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
				v, pack := addSnapshot(t, log, m.Store, "first", "only")
				f, err := m.Store.Blobs.Get(v.Root)
				must(t, err)
				root, err := io.ReadAll(f)
				path := f.(*os.File).Name()
				must(t, errors.Join(err, f.Close(), os.Remove(path)))
				if content != nil {
					must(t, os.WriteFile(path, content, 0o600))
				}
				go m.maintain(t.Context())
				synctest.Wait()
				if v := log.State().VolumeSnapshot("db", 1); len(v.Copies) > 0 {
					t.Fatalf("the damaged copy is still listed: %v", v.Copies)
				}

				later, garbage := addSnapshot(t, log, m.Store, "second", "later")
				time.Sleep(2 * retryDelay)
				log.Must(t, fsm.SnapshotDelete{Project: "db", Number: later.Number})
				time.Sleep(2 * retryDelay)
				if _, err := m.Store.Blobs.Stat(garbage.Digest); errs.CodeOf(err) != errs.NotFound {
					t.Errorf("the pack of a deleted snapshot was not removed: %v", err)
				}
				if _, err := m.Store.Blobs.Stat(pack.Digest); err != nil {
					t.Fatalf("the damaged snapshot's pack: %v", err)
				}

				must(t, os.WriteFile(path, root, 0o600))
				time.Sleep(2 * copyRetry)
				if v := log.State().VolumeSnapshot("db", 1); len(v.Copies) != 1 {
					t.Errorf("with its root, the snapshot has the copies %v", v.Copies)
				}
			})
		})
	}
}

func TestExportingADeletedSnapshotDoesNotReportDamage(t *testing.T) {
	m, log := newHolder(t)
	v, _ := addSnapshot(t, log, newStore(t), "first", "pack")
	log.Must(t, fsm.SnapshotDelete{Project: "db", Number: v.Number})
	if err := m.fetchVolumes(t.Context(), snapshot.Key{}, v, []string{"data"}, map[string]bool{}); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("got %v, want that the snapshot was deleted", err)
	}
}

func TestASubstituteCopiesOnlyWhileItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, log := newHolder(t, "n3", "n4", "n5")
		source := newStore(t)
		old, _ := addSnapshot(t, log, source, "old", "old pack")
		v, pack := addSnapshot(t, log, source, "new", "new pack")
		var absent string
		for _, id := range []string{"n3", "n4", "n5"} {
			if assigned(log.State(), v, id) {
				absent = id
				log.Must(t, fsm.SnapshotCopy{Ref: old.Ref(), Node: id})
			} else {
				m.Node = id
			}
		}
		m.Peers = peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: frozenPeers{source}}}, Addr: func(id string) (string, bool) { return id + ":1", true }}
		w := maintenance{next: map[fsm.SnapshotRef]time.Time{}}
		turn := func() { m.takeTurn(t.Context(), &w, "db", func() map[string]bool { return map[string]bool{} }) }

		log.Must(t, fsm.NodeStatus{ID: absent, State: fsm.NodeAway})
		if m.fetchNewRoots(t.Context(), &w); m.hasRoot(old) || !m.hasRoot(v) {
			t.Fatalf("started to copy the old snapshot: %t; the new one: %t", m.hasRoot(old), m.hasRoot(v))
		}
		log.Must(t, fsm.NodeStatus{ID: absent, State: fsm.NodeReady})
		turn()
		must(t, m.collect(t.Context(), &w))
		if _, err := m.Store.Blobs.Stat(pack.Digest); errs.CodeOf(err) != errs.NotFound || !m.hasRoot(v) {
			t.Fatalf("the copy was continued or deleted: %v", err)
		}
		log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
		turn()
		if _, err := m.Store.Blobs.Stat(pack.Digest); err != nil {
			t.Errorf("no ready node has the snapshot, but the copy was not continued: %v", err)
		}
		log.Must(t, fsm.NodeStatus{ID: absent, State: fsm.NodeLost, Reason: "unreachable"})
		if s := log.State(); !assigned(s, s.VolumeSnapshot("db", old.Number), m.Node) {
			t.Error("the copy of a lost node is not replaced")
		}
	})
}

func TestATransferSurvivesRepeatedResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, down := 0, false
		download := retryInterrupted(func(context.Context, string) error {
			if requests++; down || requests%3 == 0 {
				return errs.New(errs.Unavailable, "connection reset by peer")
			}
			return nil
		})
		for range 10 {
			must(t, download(t.Context(), ""))
		}
		if down = true; download(t.Context(), "") == nil {
			t.Error("a source that stays down is not reported")
		}
	})
}

func TestManyBusyProjectsDelayANewCopyByAboutAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, spec := newSlowLink(t), fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		for i := range 20 {
			name := fmt.Sprint("a", i)
			l.log.DeployImage(t, name, "n1", spec)
			var packs []string
			for j := range 20 {
				packs = append(packs, fmt.Sprint(name, " ", j))
			}
			l.add(name, packs...)
		}
		l.m.Peers.Client.HTTP = &http.Client{Transport: secondPerFile{frozenPeers{l.source}}}
		l.add("blog", "post")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		if l.m.maintain(ctx); !slices.Contains(l.log.State().VolumeSnapshot("blog", 1).Copies, "n3") {
			t.Error("the small snapshot has no copy")
		}
	})
}

type secondPerFile struct{ next http.RoundTripper }

func (s secondPerFile) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Second)
	return s.next.RoundTrip(r)
}
