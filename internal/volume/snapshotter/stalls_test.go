package snapshotter

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
)

func TestCopiesSkipAStalledSourceAndRestoresDoNot(t *testing.T) {
	for _, source := range []string{"n2", "S3"} {
		t.Run(source, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, log := newHolder(t, "n2")
				v, _ := addSnapshot(t, log, newStore(t), "manifest", "pack")
				m.Peers = peer.Members{Client: peer.Client{HTTP: &http.Client{Transport: frozenPeers{}}}, Addr: func(id string) (string, bool) { return id + ":1", id == source }}
				m.DownloadS3 = func(context.Context, string, string, func(io.Reader) error) error {
					<-time.After(time.Minute)
					return errs.New(errs.Unavailable, "no response")
				}
				if source == "S3" {
					log.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: "s3://bucket/db"})
				} else {
					log.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: source})
				}
				want := func(needed bool, delay time.Duration) {
					t.Helper()
					start := time.Now()
					err := m.downloader(log.State().VolumeSnapshot("db", 1), needed)(t.Context(), v.Root)
					if errs.CodeOf(err) != errs.Unavailable || time.Since(start) != delay {
						t.Errorf("the download took %s, want %s: %v", time.Since(start), delay, err)
					}
				}
				wait := map[string]time.Duration{"n2": time.Minute, "S3": 4 * time.Minute}[source]
				for range 2 {
					want(false, time.Minute)
					<-time.After(wait - time.Second)
					want(false, 0)
					<-time.After(time.Second)
				}
				want(false, time.Minute)
				want(true, time.Minute)
				if source != "S3" {
					if got := m.sources(v); got[len(got)-1] != source {
						t.Errorf("the sources are %q", got)
					}
					log.Must(t, fsm.NodeStatus{ID: source, State: fsm.NodeAway}, fsm.NodeStatus{ID: source, State: fsm.NodeReady})
					want(false, time.Minute)
				}
			})
		})
	}
}
