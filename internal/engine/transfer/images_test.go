package transfer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/engine/docker/dockertest"
)

// An engine may take minutes to send the first byte of an image, so the requesting node gets the response headers
// immediately.
func TestHeadersAreSentBeforeTheImageIsExported(t *testing.T) {
	id := "sha256:" + strings.Repeat("7", 64)
	archive, _ := dockertest.Image{}.Archive(t)
	staged := make(chan struct{})
	eng := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/_ping"):
			w.Header().Set("Api-Version", "1.41")
		case strings.HasSuffix(r.URL.Path, "/json"):
			_, _ = io.WriteString(w, `{"Id":"`+id+`","Os":"linux"}`)
		default:
			select {
			case <-staged:
			case <-r.Context().Done():
			}
			_, _ = w.Write(archive)
		}
	}))
	t.Cleanup(eng.Close)
	e, err := docker.Open(t.Context(), engine.Config{Host: "tcp://" + eng.Listener.Addr().String(), ClusterID: "c", NodeID: "n1",
		DataDir: t.TempDir(), Binary: dockertest.App(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	port := httptest.NewServer(http.HandlerFunc((&Images{Engine: e}).serveImage))
	t.Cleanup(port.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, port.URL+"?ref="+id, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := port.Client().Do(req)
	if err != nil || resp.Header.Get(headerImage) != id {
		t.Fatalf("before the engine has staged it: %v", err)
	}
	defer resp.Body.Close()
	close(staged)
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != string(archive) {
		t.Errorf("got %d bytes, %v", len(b), err)
	}
}

// A stalled response body times out.
func TestStalledImageTimesOut(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	defer w.Close()
	s := &idleBody{ReadCloser: r, cancel: cancel, timer: time.AfterFunc(time.Millisecond, cancel)}
	<-ctx.Done()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// slowEngine counts its exports, which last until release is closed.
type slowEngine struct {
	engine.None
	exports atomic.Int32
	release chan struct{}
}

func (*slowEngine) FindImage(context.Context, string) (fsm.ImageRef, error) {
	return fsm.ImageRef{}, nil
}

func (*slowEngine) Provenance(context.Context, fsm.ImageRef) (engine.Provenance, error) {
	return engine.Provenance{}, nil
}

func (e *slowEngine) Save(context.Context, fsm.ImageRef, io.Writer) error {
	e.exports.Add(1)
	<-e.release
	return nil
}

func TestOnlyAFewImagesAreSentAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &slowEngine{release: make(chan struct{})}
		images := &Images{Engine: e}
		for range 10 {
			go images.serveImage(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/images", nil))
		}
		if synctest.Wait(); e.exports.Load() != maxExports {
			t.Errorf("%d exports run at once", e.exports.Load())
		}
		close(e.release)
		if synctest.Wait(); e.exports.Load() != 10 {
			t.Errorf("%d of 10 requests were served", e.exports.Load())
		}
	})
}

func TestNodesThatRunAnImageAreAskedFirst(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	for _, n := range nodes[1:] {
		log.Must(t, fsm.NodeStatus{ID: n.ID, State: fsm.NodeReady})
	}
	id := log.DeployServices(t, "shop", "n3", fsm.DefaultSpec(), fsmtest.Service("web", "1"))
	log.Must(t, fsm.NodeRemove{ID: "n3"}) // a leaving node may have the last copy
	s := log.State()
	var got []string
	for _, n := range sources(s, "n2", s.Workload(s.Deployment(id), "web").Artifact.Image.ID) {
		got = append(got, n.ID)
	}
	if want := []string{"n3", "n1", "n4"}; !slices.Equal(got, want) {
		t.Errorf("n2 asks %v, want %v", got, want)
	}
}

func TestALargeImageHasMoreTimeForItsExport(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	s := log.State()
	a := s.ActiveOf(s.Project("shop")).Artifact
	a.Bytes = 10 << 30
	if large, other := firstByteTimeout(s, a.Image.ID), firstByteTimeout(s, "other"); large < 11*time.Minute || other != 3*time.Minute {
		t.Errorf("10 GiB may take %s, and an unknown image %s", large, other)
	}
}

type incompleteEngine struct{ slowEngine }

func (*incompleteEngine) Save(context.Context, fsm.ImageRef, io.Writer) error {
	return engine.ErrIncompleteImage
}

func TestExportOfAnIncompleteImageFailsIfNoOtherNodeHasIt(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	images := &Images{Node: "n1", State: log.State, Engine: &incompleteEngine{}}
	err := images.Export(t.Context(), "id", "reference", func(r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		return err
	})
	if !errors.Is(err, engine.ErrIncompleteImage) {
		t.Errorf("got %v", err)
	}
}
