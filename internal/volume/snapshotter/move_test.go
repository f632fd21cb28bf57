package snapshotter

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/internal/secret"
)

// deadPeers refuses every connection.
type deadPeers struct{}

func (deadPeers) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("connection refused")
}

func TestAMoveKeepsItsSnapshotIfTheSourceCrashes(t *testing.T) {
	for _, crashes := range []bool{true, false} { // otherwise only the target cannot reach it
		synctest.Test(t, func(t *testing.T) {
			m, log := newHolder(t, "n2")
			keys, id, err := secret.Create(t.TempDir())
			must(t, err)
			log.Must(t, fsm.SecretKey{Key: id})
			m.Node, m.Engine, m.Secrets = "n2", new(replayNode), secret.NewSealer(secret.Config{Keys: keys, State: log.State})
			m.Peers = peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: deadPeers{}}}, Addr: func(id string) (string, bool) { return id + ":1", true }}
			log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", To: "n2"})
			log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
			if crashes {
				time.AfterFunc(log.State().Settings().NodeAway.Std(), func() { log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway}) })
			}
			must(t, m.receive(t.Context(), log.State(), log.State().Project("db")))
			if r, kept := log.State().Project("db").Restore, log.State().VolumeSnapshot("db", 1) != nil; r.Phase != fsm.RestoreFailed || kept != crashes {
				t.Errorf("crashes: %t; the snapshot is kept: %t; the move is %+v", crashes, kept, r)
			}
		})
	}
}

func TestAMoveDoesNotStopADatabaseDuringAnImportsSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, log := newHolder(t, "n2")
		m.Node, m.Engine = "n1", noForeignWriters{}
		log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", To: "n2"})
		log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
		report := log.State().Project("db").MoveReport()
		report.Finished = true
		log.Must(t, report)
		release, err := m.Switches.Exclusive(t.Context(), "db", nil)
		must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_ = m.stopForMove(ctx, log.State().VolumeSnapshot("db", log.State().Project("db").Restore.Snapshot))
		}() // it ends with ctx
		for _, want := range []fsm.RestorePhase{fsm.RestoreSyncing, fsm.RestoreStopping} {
			synctest.Wait()
			if got := log.State().Project("db").Restore.Phase; got != want {
				t.Fatalf("the move is in phase %s, want %s", got, want)
			}
			if want == fsm.RestoreSyncing {
				release()
			}
		}
	})
}

type noForeignWriters struct{ Engine }

func (noForeignWriters) CheckForeignWriters(context.Context, string, []string) error { return nil }
