package volumes

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// The engine returns an error for an unpause that has taken effect.
func TestResumeDoesNotLeaveARunningContainerFrozen(t *testing.T) {
	for name, c := range map[string]struct {
		pausedLists int32 // how many responses still list the container as paused
		thawFails   bool
	}{
		"state is current":           {pausedLists: 1},
		"state lags":                 {pausedLists: 2},
		"state lags, and thaw fails": {pausedLists: 2, thawFails: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cgroups := t.TempDir()
			file := filepath.Join(cgroups, "freezer", "abc", "freezer.state")
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("THAWED"), 0o600)); err != nil {
				t.Fatal(err)
			}
			var lists atomic.Int32
			stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case strings.HasSuffix(r.URL.Path, "/unpause"), strings.HasSuffix(r.URL.Path, "/create"):
					http.Error(w, "failed", http.StatusInternalServerError)
				case !strings.HasSuffix(r.URL.Path, "/containers/json"):
					fmt.Fprint(w, "{}")
				case lists.Add(1) <= c.pausedLists:
					fmt.Fprint(w, `[{"State": "paused"}]`)
				default:
					if state, _ := os.ReadFile(file); string(state) == "FROZEN" {
						if c.pausedLists == 1 {
							t.Error("a running container was frozen")
						}
						if c.thawFails {
							_ = os.RemoveAll(filepath.Dir(file))
						}
					}
					fmt.Fprint(w, `[{"State": "running"}]`)
				}
			}))
			defer stub.Close()
			cli, err := daemon.Open(t.Context(), engine.Config{Host: "tcp://" + stub.Listener.Addr().String(), Lazy: true})
			if err != nil {
				t.Fatal(err)
			}
			defer cli.API.Close()
			if c.thawFails {
				cli.Limits.Call = 2 * time.Second // ends the retries
			}
			_, err = Freezer{New(cli, toolbox.New(cli, toolbox.Binary{})), "helper", cgroups}.Resume(t.Context(), "abc")
			if state, _ := os.ReadFile(file); string(state) == "FROZEN" || (err != nil) != c.thawFails {
				t.Errorf("the cgroup is %q: %v", state, err)
			}
		})
	}
}
