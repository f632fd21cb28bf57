package transfer

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/deadline/deadlinetest"
	"kontiki/internal/peer"
)

// plainHTTP sends requests without TLS.
type plainHTTP struct{ http.RoundTripper }

func (p plainHTTP) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "http"
	return p.RoundTripper.RoundTrip(r)
}

func TestReadingStagedDataFailsOnlyIfItsHolderStalls(t *testing.T) {
	deadlinetest.EachProtocol(t, func(t *testing.T, serve func(*http.Server) *http.Client) {
		const parts, interval = 3, 50 * time.Second
		client := serve(&http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for range parts {
				time.Sleep(interval)
				_, _ = w.Write([]byte{0}) // the client counts the bytes
				w.(http.Flusher).Flush()
			}
			<-r.Context().Done()
		})})
		client.Transport = plainHTTP{client.Transport}
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
		v := &Volumes{Node: "n2", Replica: log.FSM, Peers: peer.Members{Client: peer.Client{HTTP: client}}}
		for _, busy := range []time.Duration{0, 10 * time.Minute} { // the reader's own delay does not count
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			r, err := v.OpenStaged(ctx, fsm.KeptVolumes{Holder: "n1"})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			time.Sleep(busy)
			if b, err := io.ReadAll(r); len(b) != parts || errs.CodeOf(err) != errs.Unavailable || ctx.Err() != nil {
				t.Errorf("read %d bytes after a delay of %s: %v", len(b), busy, err)
			}
		}
	})
}
