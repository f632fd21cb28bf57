package remote

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/secret"
	"kontiki/internal/volume/snapshot"
)

func TestAnInterruptedUploadIsFinishedBeforeNewerSnapshots(t *testing.T) {
	c := newCluster(t)
	var puts atomic.Int64
	everyFourth := func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		fails := r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/files/") && puts.Add(1)%4 == 0
		if fails {
			w.WriteHeader(http.StatusForbidden) // the library does not retry this
		}
		return fails
	}
	c.intercept.Store(&everyFourth)
	for number := range uint64(3) {
		r := snapshot.Root{Version: snapshot.Version, Manifest: c.file([]byte(rand.Text()))}
		for range 6 {
			r.Packs = append(r.Packs, snapshot.Pack{Ref: c.file([]byte(rand.Text()))})
		}
		root, _ := json.Marshal(r) // it has only strings and numbers
		c.Must(t, fsm.SnapshotKey{Project: "db", Key: c.seal(secret.ScopeSnapshots("db"), rand.Text())}, fsm.SnapshotCreate{Project: "db"})
		c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("db", number+1).Ref(), Root: c.file(root).Digest})
		if err := c.sync("db"); (err == nil) != (number == 2) {
			t.Errorf("pass %d: %v", number+1, err)
		}
	}
	if c.State().VolumeSnapshot("db", 1).S3 == "" {
		t.Error("the first snapshot is not in S3")
	}
}
