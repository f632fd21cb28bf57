package transfer

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/peer"
)

func TestVolumesAreNotReadDuringARestore(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	read := func(want errs.Code, during ...fsm.Body) {
		t.Helper()
		v := &Volumes{Node: "n1", Replica: log.FSM, Read: func(context.Context, string, io.Writer, func()) ([]string, error) {
			log.Must(t, during...)
			return []string{"data"}, nil
		}}
		if _, err := v.read(t.Context(), "db", io.Discard, func() {}); errs.CodeOf(err) != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	read("")
	read(errs.Conflict, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1})
	read(errs.Conflict)
	log.Must(t, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying, Error: "damaged"})
	read("")
}

func TestAnotherNodeReportsProgressAndErrors(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	mux := http.NewServeMux()
	(&Volumes{Node: "n1", Replica: log.FSM, Engine: struct{ Engine }{}, Read: func(_ context.Context, project string, w io.Writer, progress func()) ([]string, error) {
		if progress(); project == "busy" {
			return nil, errs.New(errs.Timeout, "the pause was too long")
		}
		_, err := io.WriteString(w, "archive")
		if length, _ := strconv.Atoi(project); length > 0 {
			return []string{strings.Repeat("v", length)}, err
		}
		return []string{"data"}, err
	}}).Serve(mux)
	server := httptest.NewTLSServer(mux)
	defer server.Close()
	v := &Volumes{Node: "n2", Replica: log.FSM, Peers: peer.Members{Client: peer.Client{HTTP: server.Client()},
		Addr: func(string) (string, bool) { return server.Listener.Addr().String(), true }}}
	var progressed atomic.Bool
	r, names, err := v.Open(t.Context(), "n1", "db", func() { progressed.Store(true) })
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if b, err := io.ReadAll(r); err != nil || string(b) != "archive" || !slices.Equal(names(), []string{"data"}) || !progressed.Load() {
		t.Errorf("got %q of %v, progress: %t: %v", b, names(), progressed.Load(), err)
	}
	if _, _, err := v.Open(t.Context(), "n1", "busy", func() {}); errs.CodeOf(err) != errs.Timeout {
		t.Errorf("got %v, want the node's error", err)
	}
	for length, listed := range map[int]int{maxTrailer: 1, maxTrailer + 1: 0} {
		r, names, err := v.Open(t.Context(), "n1", strconv.Itoa(length), func() {})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if b, err := io.ReadAll(r); err != nil || string(b) != "archive" || len(names()) != listed {
			t.Errorf("with %d bytes of names: got %q and %d names: %v", length, b, len(names()), err)
		}
	}
}

// frozenNode stops responding before or after the response's headers, or refuses the request.
type frozenNode struct{ status int }

func (n frozenNode) RoundTrip(r *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	switch n.status {
	case 0:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case http.StatusOK:
		context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
	default:
		w.Close()
	}
	return &http.Response{StatusCode: n.status, Body: body}, nil
}

func TestReadingFromAFrozenNodeEndsWhenItIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}, fsm.Node{ID: "n2", ClusterAddr: "n2:1"})
		open := func(status int) (io.ReadCloser, error) {
			v := &Volumes{Node: "n1", Replica: log.FSM, Peers: peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: frozenNode{status}}},
				Addr: func(string) (string, bool) { return "n2:1", true }}}
			r, _, err := v.Open(context.Background(), "n2", "db", func() {}) // never cancelled, so that a leaked goroutine fails the test
			return r, err
		}
		for _, status := range []int{0, http.StatusOK} {
			log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway})
			done := make(chan error, 1)
			go func() {
				r, err := open(status)
				if err == nil {
					defer r.Close()
					_, err = io.ReadAll(r)
				}
				done <- err
			}()
			select {
			case err := <-done:
				t.Fatalf("status %d: the read ended before the node was lost: %v", status, err)
			case <-time.After(24 * time.Hour):
			}
			log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
			if err := <-done; errs.CodeOf(err) != errs.Unavailable || !strings.Contains(err.Error(), "n2 is lost") {
				t.Errorf("status %d: got %v", status, err)
			}
		}
		log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		if _, err := open(http.StatusConflict); err == nil {
			t.Error("a refused request succeeded")
		}
		r, err := open(http.StatusOK)
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
	})
}
