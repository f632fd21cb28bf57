package wal

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/internal/database/spool"
	"kontiki/internal/volume/snapshot"
)

// uplink is a store behind a link that all nodes share, and that takes a minute for each file.
type uplink struct {
	store
	link  chan struct{}
	mu    sync.Mutex
	files map[spool.File]bool
}

func (u *uplink) list(context.Context, time.Duration) (listing, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return listing{Files: slices.Collect(maps.Keys(u.files))}, nil
}

func (u *uplink) put(ctx context.Context, f spool.File, _ []byte) error {
	if ctx.Err() == nil {
		u.link <- struct{}{}
		time.Sleep(time.Minute)
		<-u.link
		u.mu.Lock()
		defer u.mu.Unlock()
		u.files[f] = true
	}
	return ctx.Err()
}

func TestNodesDoNotAllSendTheSameBacklog(t *testing.T) {
	const backlog = 40
	for _, senders := range [][]string{{"n1", "n2", "n3"}, {"n2"}} {
		c := newCluster(t, "n1", "n2", "n3")
		s, of := c.State(), c.project()
		var primary server
		primary.Primary = true
		c.own("n1").servers["db"] = primary
		for n := range uint64(backlog) {
			f := segments(first, 1, n+1)[0]
			for _, id := range senders {
				must(t, c.own(id).put(f, snapshot.Key{1}.Seal(f.String(), []byte("x"))))
			}
		}
		synctest.Test(t, func(t *testing.T) {
			to := &uplink{link: make(chan struct{}, 1), files: map[spool.File]bool{}}
			ctx, cancel := context.WithTimeout(t.Context(), backlog*time.Minute*8/5)
			defer cancel()
			var wg sync.WaitGroup
			for _, id := range senders {
				wg.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(pollInterval) {
						_ = c.nodes[id].send(ctx, c.own(id), s, of, to, false) // it fails only at the end
					}
				})
			}
			if wg.Wait(); len(to.files) != backlog {
				t.Errorf("%v have sent %d files", senders, len(to.files))
			}
		})
	}
}
