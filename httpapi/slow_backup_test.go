package httpapi_test

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/internal/base/deadline/deadlinetest"
)

// A backup reads all content before responding, which may take longer than the server's timeouts.
func TestASlowBackupDeliversItsFileOrItsError(t *testing.T) {
	for want, failure := range map[string]error{"first second": nil, "no space left": errs.New(errs.DiskFull, "no space left")} {
		t.Run(want, func(t *testing.T) {
			deadlinetest.EachProtocol(t, func(t *testing.T, serve func(*http.Server) *http.Client) {
				f := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "a:1"}).FSM
				d := httpapi.Deps{Replica: &stuck{FSM: f}, Node: &replica{FSM: f, id: "n1"},
					Backup: func(ctx context.Context, _ api.Backup) (func(io.Writer) error, string, error) {
						time.Sleep(time.Hour) // virtual
						return func(w io.Writer) error {
							_, _ = io.WriteString(w, "first ")
							time.Sleep(time.Hour)
							_, err := io.WriteString(w, "second")
							return err
						}, "", cmp.Or(ctx.Err(), failure)
					}}
				req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node/api/backup", strings.NewReader(`{"passphrase":"a long enough one"}`))
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("Authorization", "Bearer "+adminSecret)
				req.Header.Set("Content-Type", api.ContentTypeJSON)
				res, err := serve(&http.Server{Handler: httpapi.New(d), ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute}).Do(req)
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				if body, err := io.ReadAll(res.Body); !strings.Contains(string(body), want) || err != nil {
					t.Errorf("status %d, %q: %v", res.StatusCode, body, err)
				}
			})
		})
	}
}
