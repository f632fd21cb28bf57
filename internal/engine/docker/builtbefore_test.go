package docker

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"testing"

	control "github.com/moby/buildkit/api/services/control"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

func TestABuildIsAdoptedAndLayersAreFoundAgain(t *testing.T) {
	t.Parallel()
	e := open(t)
	const dockerfile = "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"write\", \"/made\", \"x\"]\nENTRYPOINT [\"/app\"]\n"
	b := tree(t, dockerfile, nil)
	var said lines
	first, err := e.Build(t.Context(), b, said.progress)
	if err != nil {
		t.Fatal(err)
	}
	said = lines{}
	again, err := e.Build(t.Context(), b, said.progress)
	if err != nil || !reflect.DeepEqual(again, first) || len(said.text) != 0 {
		t.Errorf("again: %+v, not %+v, %v: %s", again, first, err, said.String())
	}
	next := tree(t, dockerfile, nil)
	if ref, err := e.Build(t.Context(), next, said.progress); err != nil || ref.ID == first.ID || strings.Count(said.String(), " CACHED") < 2 {
		t.Errorf("the next deployment: %+v, %v: %s", ref, err, said.String())
	}
	b.Spec.Args = map[string]string{"other": "x"} // unused
	said = lines{}
	if _, err := e.Build(t.Context(), b, said.progress); err != nil || len(said.text) == 0 {
		t.Errorf("other parameters: %v: %s", err, said.String())
	}
	b.Spec.NoCache, b.Deployment = true, fsm.NewID()
	said = lines{}
	if _, err := e.Build(t.Context(), b, said.progress); err != nil || strings.Contains(said.String(), " CACHED") {
		t.Errorf("without cache: %v: %s", err, said.String())
	}
}

// The engine cancels the build of a process that has exited.
func TestAKilledProcessesBuildEnds(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/grpc" || r.URL.Path == "/session" {
			r = r.WithContext(ctx)
		}
		real.ServeHTTP(w, r)
	})
	dying := open(t, func(c *engine.Config) { c.Host = f.host() })
	own := fsm.NewID()
	b := tree(t, "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"sleep\", \""+own+"\"]\n", nil)
	begun := make(chan struct{})
	var build sync.WaitGroup
	build.Go(func() {
		if _, err := dying.Build(t.Context(), b, func(line string, _ int) {
			if line == "asleep" {
				close(begun)
			}
		}); err == nil {
			t.Error("it was built")
		}
	})
	<-begun
	kill()
	eventually(t, "the engine has ended the step", func() bool { return len(dockertest.Processes(t, "/app", "sleep", own)) == 0 })
	build.Wait()
}

// records returns the records in BuildKit's cache.
func (e *Engine) records(t *testing.T) map[string]*control.UsageRecord {
	t.Helper()
	conn, err := e.buildKit("")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	usage, err := control.NewControlClient(conn).DiskUsage(t.Context(), &control.DiskUsageRequest{})
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]*control.UsageRecord{}
	for _, r := range usage.Record {
		found[r.ID] = r
	}
	return found
}

func TestTheBuildCacheIsBoundedAndOthersPartStays(t *testing.T) {
	e := open(t)
	others := open(t)
	build := func(e *Engine, text string) {
		t.Helper()
		b := tree(t, "FROM scratch\nCOPY app /app\nCOPY text /text\nRUN [\"/app\", \"write\", \"/made\", \""+text+"\"]\nRUN [\"/app\", \"crash\", \"1\", \"x\"]\n", map[string]string{"text": text})
		if _, err := e.Build(t.Context(), b, (&lines{}).progress); errs.CodeOf(err) != errs.BuildFailed {
			t.Fatal(err)
		}
		e.cache.work.Wait()
	}
	made := func(text string) (found []string) {
		for id, r := range e.records(t) {
			if strings.Contains(r.Description, text) {
				found = append(found, id)
			}
		}
		return found
	}
	theirs, ours := fsm.NewID(), fsm.NewID()
	build(others, theirs)
	build(e, ours)
	if len(made(theirs)) == 0 || len(made(ours)) == 0 || len(e.cachedHere()) == 0 {
		t.Fatalf("theirs %q, ours %q, known %+v", made(theirs), made(ours), e.cachedHere())
	}
	for _, id := range made(theirs) {
		if e.cachedHere()[id] != (cached{}) {
			t.Errorf("%s is taken for ours", id)
		}
	}
	again, err := Open(t.Context(), engine.Config{ClusterID: e.cfg.ClusterID, NodeID: "n1", DataDir: e.cfg.DataDir, Binary: e.cfg.Binary, BuildCache: 1}) // as after a restart
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	build(again, fsm.NewID())
	if err := again.dropCache(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	if len(made(ours)) != 0 || len(made(theirs)) == 0 {
		t.Errorf("ours are %q, theirs %q", made(ours), made(theirs))
	}
	if err := others.dropCache(t.Context(), "shop"); err != nil || len(made(theirs)) != 0 {
		t.Errorf("theirs are %q, %v", made(theirs), err)
	}
}

// Build cache counts towards the limit even if an image has the same layers, on engines that store them twice. The
// image can be run and transferred without the cache.
func TestAnImageIsWholeWithoutTheBuildCache(t *testing.T) {
	e := open(t, func(c *engine.Config) { c.BuildCache = 1 })
	text := fsm.NewID()
	ref, err := e.Build(t.Context(), tree(t, "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"write\", \"/made\", \""+text+"\"]\nENTRYPOINT [\"/app\"]\n", nil), (&lines{}).progress)
	if err != nil {
		t.Fatal(err)
	}
	e.cache.work.Wait()
	copies, err := e.copiesLayers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range e.records(t) {
		if strings.Contains(r.Description, text) && (copies || !r.Shared) {
			t.Errorf("the cache has %+v", r)
		}
	}
	if err := e.Save(t.Context(), ref, io.Discard); err != nil {
		t.Error(err)
	}
	dockertest.Create(t, e.cfg.Host, "kontiki-whole-"+strings.ToLower(text), ref.ID, nil)
}
