package volume

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// restoringNode has a volume that is missing until a given time.
type restoringNode struct {
	restore *fsm.Restore
	until   time.Time
}

func (n restoringNode) RoundTrip(r *http.Request) (*http.Response, error) {
	v := api.Volume{Name: "data", Node: "n1", Needed: true, Status: api.VolumeInUse}
	if time.Now().Before(n.until) {
		v.Status = api.VolumeRestoring
	}
	var body any = api.Volumes{Items: []api.Volume{v}}
	if strings.HasSuffix(r.URL.Path, "/snapshots") {
		body = api.Snapshots{Restore: n.restore}
	}
	if strings.HasSuffix(r.URL.Path, "/peers") {
		body = api.Page[api.Peer]{Items: []api.Peer{{ID: "n1", State: fsm.NodeReady}, {ID: "n2", State: fsm.NodeLost}}}
	}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func TestARestoreIsAwaitedWhileItRuns(t *testing.T) {
	for name, c := range map[string]struct {
		restore *fsm.Restore
		awaited bool
	}{
		"running":     {&fsm.Restore{Phase: fsm.RestoreVerifying, Node: "n1"}, true},
		"node lost":   {&fsm.Restore{Phase: fsm.RestoreVerifying, Node: "n2"}, false},
		"failing":     {&fsm.Restore{Phase: fsm.RestoreWriting, Node: "n1", Error: "disk full"}, false},
		"not started": {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := restoringNode{c.restore, time.Now().Add(restoreWait + time.Minute)}
				conn, err := client.New(client.Config{Addresses: []string{"127.0.0.1:1"}, HTTPClient: &http.Client{Transport: node}})
				if err != nil {
					t.Fatal(err)
				}
				v := volumeRestoreCmd{app: &cli.App{Out: io.Discard, Err: io.Discard, JSON: true}}
				if err := v.await(t.Context(), conn, "db"); (err == nil) != c.awaited {
					t.Errorf("the command returns %v", err)
				}
			})
		})
	}
}
