package node

import (
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"kontiki/internal/base/deadline/deadlinetest"
)

// A backup is slow to start and may pause, and so may the response of an application.
func TestSlowResponsesPassThroughTheIngress(t *testing.T) {
	for name, api := range map[string]bool{"api_domain": true, "application": false} {
		t.Run(name, func(t *testing.T) {
			deadlinetest.EachProtocol(t, func(t *testing.T, serve func(*http.Server) *http.Client) {
				n := &Node{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}
				defer n.close()
				var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					conn := http.NewResponseController(w)
					for _, part := range []string{"first ", "second"} {
						select {
						case <-time.After(time.Hour):
						case <-r.Context().Done():
							return
						}
						if api {
							_ = conn.SetWriteDeadline(time.Now().Add(time.Minute))
						}
						_, _ = io.WriteString(w, part)
						_ = conn.Flush()
					}
				})
				if api {
					n.api, h = h, n.apiOnIngress()
				}
				n.createIngressServers(h)
				res, err := serve(n.ingress.Server).Get("http://kontiki.example.org/")
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				if body, err := io.ReadAll(res.Body); string(body) != "first second" || err != nil {
					t.Errorf("got %q: %v", body, err)
				}
			})
		})
	}
}
