package deadline_test

import (
	"net/http"
	"testing"
	"time"

	"kontiki/internal/base/deadline"
	"kontiki/internal/base/deadline/deadlinetest"
)

func TestADeadlineStillEndsABlockedWrite(t *testing.T) {
	for name, own := range map[string]bool{"server": false, "handler": true} {
		t.Run(name, func(t *testing.T) {
			deadlinetest.EachProtocol(t, func(t *testing.T, serve func(*http.Server) *http.Client) {
				failed, want := make(chan time.Duration, 1), time.Minute
				if own {
					want = 10 * time.Second
				}
				h := deadline.Handler(deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					start := time.Now()
					if own {
						_ = http.NewResponseController(w).SetWriteDeadline(start.Add(want))
					}
					for range 1024 {
						if _, err := w.Write(make([]byte, 64<<10)); err != nil {
							break
						}
					}
					failed <- time.Since(start)
				})))
				res, err := serve(&http.Server{Handler: h, WriteTimeout: time.Minute}).Get("http://node/")
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				if got := <-failed; got != want {
					t.Errorf("a client that does not read was dropped after %s, want %s", got, want)
				}
			})
		})
	}
}
