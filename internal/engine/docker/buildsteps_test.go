package docker

import (
	"context"
	"maps"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// A step list that was cut short by a node crash shows which steps finished and which had started.
func TestStepsThatWereCutOff(t *testing.T) {
	t.Parallel()
	e := open(t)
	l, err := e.beginSteps("shop")
	if err != nil {
		t.Fatal(err)
	}
	at := func(seconds int) time.Time { return time.Unix(1_700_000_000+int64(seconds), 0).UTC() }
	done := span{From: at(1), To: at(2), Name: "[1/3] COPY a /"}
	for _, s := range []span{{From: at(1), Name: done.Name}, done, {From: at(3), Name: "[2/3] RUN b"}, {From: at(3), To: at(3), Name: "[2/3] RUN b", Cached: true},
		{From: at(4), Name: "[3/3] RUN c", Command: "/bin/sh -c c"}} {
		l.add(s)
	}
	if _, err := l.file.WriteString(`{"from":"2023`); err != nil {
		t.Fatal(err)
	}
	all, err := e.listedSteps()
	if err != nil || len(all) != 1 || all[0].project != "shop" || !all[0].underWay || len(all[0].steps) != 2 || all[0].steps[0] != done {
		t.Fatalf("%+v, %v", all, err)
	}
	if s := all[0].steps[1]; s.Command != "/bin/sh -c c" || !s.Failed || !s.has(at(5)) {
		t.Errorf("what had begun is %+v", s)
	}
	if err := e.endSteps(l); err != nil {
		t.Error(err)
	}
	if all, err := e.listedSteps(); err != nil || len(all) != 1 || all[0].underWay {
		t.Errorf("%+v, %v", all, err)
	}
}

// The cache of a build that was interrupted by a node crash is ours: it counts towards the limit and is pruned when
// over it. Other users' cache is kept.
func TestTheCacheOfABuildThatWasCutOffIsBounded(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if ctx.Err() == nil && (r.URL.Path == "/grpc" || r.URL.Path == "/session") {
			r = r.WithContext(ctx)
		}
		real.ServeHTTP(w, r)
	})
	dying := open(t, func(c *engine.Config) { c.Host = f.host() })
	own := fsm.NewID()
	b := tree(t, "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"write\", \"/made\", \""+own+"\"]\nRUN --mount=type=cache,target=/cache [\"/app\", \"sleep\", \""+own+"\"]\n", nil)
	if _, err := dying.Build(t.Context(), b, func(line string, _ int) {
		if line == "asleep" {
			dying.cache.close() // it records nothing after this
			kill()
		}
	}); err == nil {
		t.Error("it was built")
	}
	others := open(t)
	theirs := tree(t, "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"write\", \"/made\", \"theirs "+own+"\"]\n", nil)
	if _, err := others.Build(t.Context(), theirs, (&lines{}).progress); err != nil {
		t.Fatal(err)
	}
	again, err := Open(t.Context(), engine.Config{ClusterID: dying.cfg.ClusterID, NodeID: "n1", DataDir: dying.cfg.DataDir, Binary: dying.cfg.Binary, BuildCache: 1}) // as after a restart
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	has := func(want map[string]bool) {
		t.Helper()
		found := map[string]bool{} // by description: whether the record is known to be ours
		for id, r := range others.records(t) {
			if what, _, ours := strings.Cut(r.Description, " "+own); ours {
				found[what] = again.cachedHere()[id] != (cached{})
			}
		}
		if !maps.Equal(found, want) {
			t.Errorf("in the cache are %v, not %v", found, want)
		}
	}
	const ofStep, ofMount, ofOthers = "mount / from exec /app write /made", "cached mount /cache from exec /app sleep", "mount / from exec /app write /made theirs"
	has(map[string]bool{ofStep: false, ofMount: false, ofOthers: false})
	if err := again.SweepBuilds(t.Context()); err != nil {
		t.Fatal(err)
	}
	left := map[string]bool{ofMount: true, ofOthers: false} // an empty record cannot exceed the limit
	if copies, err := again.copiesLayers(t.Context()); err != nil {
		t.Fatal(err)
	} else if copies {
		delete(left, ofMount) // in containerd, an empty directory takes space
	}
	has(left)
	if files, err := os.ReadDir(again.stepsDir()); err != nil || len(files) != 0 {
		t.Errorf("lists are left: %v, %v", files, err)
	}
	if err := again.dropCache(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	has(map[string]bool{ofOthers: false})
}
