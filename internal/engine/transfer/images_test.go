package transfer

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker"
	"kontiki/internal/engine/docker/dockertest"
)

// An engine may take minutes to send the first byte of an image, so the requesting node gets the response headers
// immediately.
func TestHeadersAreSentBeforeTheImageIsExported(t *testing.T) {
	id := "sha256:" + strings.Repeat("7", 64)
	staged := make(chan struct{})
	eng := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/_ping"):
			w.Header().Set("Api-Version", "1.41")
		case strings.HasSuffix(r.URL.Path, "/json"):
			_, _ = io.WriteString(w, `{"Id":"`+id+`"}`)
		default:
			select {
			case <-staged:
			case <-r.Context().Done():
			}
			_, _ = io.WriteString(w, "the image")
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
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "the image" {
		t.Errorf("got %q, %v", b, err)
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
