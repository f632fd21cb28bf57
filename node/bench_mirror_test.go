//go:build bench

package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/mirror/postgrestest"
)

// TestBenchMirrorCost measures Propose on the leader of a three-node cluster, alternating between one with a mirror and
// one without. Every command updates a project and so also adds an audit row. Rounds vary by more than the mirror's
// cost, so the test runs many and compares the medians.
func TestBenchMirrorCost(t *testing.T) {
	server := postgrestest.Start(t, postgrestest.Options{Durable: true})
	var groups [2][]*started
	for i, dsn := range []string{"", server.Database(t).DSN()} {
		mirrored := func(cfg *Config) { cfg.Mirror.DSN = dsn }
		groups[i] = groupOf(t, 3, mirrored)
		for w := range benchProposers {
			leaderOf(t, groups[i]...).propose(t, fsm.ProjectCreate{Name: fmt.Sprint("p", w)})
		}
	}
	var rates [2][mirrorTurns]float64
	var rows uint64
	for turn := range mirrorTurns {
		for i, nodes := range groups {
			leader := leaderOf(t, nodes...) // the leader may change on a busy machine
			rates[i][turn] = leader.proposeFor(t, 3*time.Second)
			if leader.mirror != nil {
				rows = max(rows, leader.mirror.Status().Rows)
			}
		}
	}
	without, with := median(rates[0]), median(rates[1])
	cost := 1 - with/without
	fmt.Printf("\nPropose on the leader of three nodes, %d proposers, real fsync, mirrored and not in turns; medians\n%16s%16s%16s%16s%16s\n%16.0f%16.0f%15.1f%%%16d%16s\n",
		benchProposers, "without/s", "with/s", "cost", "rows mirrored", "target", without, with, 100*cost, rows, "5%")
	fmt.Printf("turns without %.0f, with %.0f; overflow %d\n", rates[0], rates[1], groups[1][0].fsm.State().Mirror().Overflow)
	if rows == 0 {
		t.Error("nothing was mirrored")
	}
	if cost > 0.05 {
		t.Errorf("mirroring costs %.1f %% of the throughput, the target is 5 %%", 100*cost)
	}
}

const mirrorTurns = 11

func median(rates [mirrorTurns]float64) float64 {
	slices.Sort(rates[:])
	return rates[len(rates)/2]
}

const benchProposers = 64

// proposeFor has each proposer update a project for the given duration, and returns the commits per second.
func (s *started) proposeFor(t *testing.T, d time.Duration) float64 {
	t.Helper()
	var done atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for w := range benchProposers {
		wg.Go(func() {
			for i := 0; time.Since(began) < d; i++ {
				b := fsm.ProjectUpdate{Name: fmt.Sprint("p", w), Metadata: map[string]string{"count": fmt.Sprint(i)}}
				if r, err := s.cluster.Propose(t.Context(), fsm.NewCommand(b, "root")); err != nil || r.Err != nil {
					t.Error(err, r.Err)
					return
				}
				done.Add(1)
			}
		})
	}
	wg.Wait()
	return float64(done.Load()) / time.Since(began).Seconds()
}
