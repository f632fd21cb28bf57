package snapshotter

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/blob"
	"kontiki/internal/peer"
	"kontiki/internal/volume/snapshot"
)

// slowLink is n3, which copies the snapshots of the projects "db" and "blog" from n1. Each pack takes two turns of virtual time.
type slowLink struct {
	t      *testing.T
	m      *Snapshotter
	log    *fsmtest.Log
	source *snapshot.Store
	names  map[string]string // of the packs, by digest
	events []string          // the packs that were requested, and the copies that were committed
	during map[string]func() // called when a pack is requested
}

func newSlowLink(t *testing.T) *slowLink {
	l := &slowLink{t: t, source: newStore(t), names: map[string]string{}, during: map[string]func(){}}
	l.m, l.log = newHolder(t, "n3")
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	l.log.DeployImage(t, "blog", "n1", spec)
	l.m.Node, l.m.Peers = "n3", peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: l}}, Addr: func(id string) (string, bool) { return id + ":1", true }}
	l.m.Propose = func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
		defer func() {
			for _, v := range l.log.State().VolumeSnapshots("") {
				if event := fmt.Sprint(v.Project, "#", v.Number); v.Replicated() && !slices.Contains(l.events, event) {
					l.events = append(l.events, event)
				}
			}
		}()
		return l.log.Propose(ctx, cmd)
	}
	return l
}

func (l *slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if name := l.names[path.Base(r.URL.Path)]; name != "" {
		if l.events = append(l.events, name); l.during[name] != nil {
			l.during[name]()
		}
		<-time.After(2 * copyTurn)
	}
	return frozenPeers{l.source}.RoundTrip(r)
}

// add completes a snapshot on n1 that has the named packs.
func (l *slowLink) add(project string, packs ...string) {
	put := func(content string) blob.Ref {
		ref, err := l.source.Blobs.Put(l.t.Context(), strings.NewReader(content), 0)
		must(l.t, err)
		return ref
	}
	root := snapshot.Root{Version: snapshot.Version, Manifest: put("manifest")}
	for _, name := range packs {
		ref := put(name)
		root.Packs, l.names[ref.Digest] = append(root.Packs, snapshot.Pack{Ref: ref}), name
	}
	encoded, err := json.Marshal(root)
	must(l.t, err)
	l.log.AddBases(l.t, project, put(string(encoded)).Digest)
}

// want runs the node until every snapshot has a copy, and compares the events.
func (l *slowLink) want(events string) {
	l.t.Helper()
	ctx, cancel := l.m.while(l.t.Context(), func(s *fsm.State) bool {
		return slices.ContainsFunc(s.VolumeSnapshots(""), func(v *fsm.VolumeSnapshot) bool { return !v.Replicated() })
	})
	defer cancel()
	l.m.maintain(ctx)
	if got := strings.Join(l.events, " "); got != events {
		l.t.Errorf("got  %s\nwant %s", got, events)
	}
}

func TestALongCopyDoesNotDelayOtherProjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.add("db", "a", "b", "c", "d", "e")
		l.during["a"] = func() { l.add("blog", "post") }
		l.want("a b post blog#1 c d e db#1")
	})
}

func TestANewSnapshotInterruptsTheCopyOfAnOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.add("db", "a", "b", "c")
		l.add("db")
		l.during["a"] = func() { l.add("db", "new") }
		l.want("db#2 a new db#3 b c db#1")
	})
}

func TestACopyIsFinishedAlthoughNewerSnapshotsAppear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.add("db", "a", "b", "c")
		l.during["a"] = func() { l.add("db", "old"); l.add("db", "new") }
		l.want("a b c db#1 new db#3 old db#2")
	})
}

func TestGarbageIsCollectedDuringACopyAndSparesItsPacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		l.add("db", "shared", "garbage", "never")
		l.during["garbage"] = func() {
			l.add("db", "shared", "a", "b")
			l.log.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
		}
		l.during["a"] = func() {
			for digest, name := range l.names {
				if _, err := l.m.Store.Blobs.Stat(digest); (err == nil) != (name == "shared") {
					t.Errorf("pack %s: %v", name, err)
				}
			}
		}
		l.want("shared garbage a b db#2")
	})
}

func TestACopyThatDoesNotFitLeavesTheSpaceToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, room := newSlowLink(t), int64(3500)
		l.m.Store.Space = func() (free, total int64, err error) {
			files, err := l.m.Store.Blobs.List()
			for _, f := range files {
				free -= f.Size
			}
			return free + room, 0, err
		}
		a, b, post := strings.Repeat("a", 1000), strings.Repeat("b", 1000), strings.Repeat("p", 1000)
		l.add("db", a, b)
		l.during[a] = func() { room = 2000; l.add("blog", post) }
		start := time.Now()
		l.during[post] = func() {
			if time.Since(start) < abandonAfter {
				t.Error("the partial copy was removed during what may be a temporary shortage")
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), abandonAfter+10*copyRetry)
		defer cancel()
		l.m.maintain(ctx)
		if !slices.Equal(l.events, []string{a, post, "blog#1"}) {
			t.Errorf("got %.6q", l.events)
		}
	})
}
