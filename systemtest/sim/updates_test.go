package sim

import (
	"fmt"
	"testing"
	"time"

	"kontiki/internal/base/testtier"
)

// Several nodes fail within seconds during an update of a replicated database, which random faults seldom hit. Once they are back,
// the update must end, and the database must be protected again.
func TestSimulationOfInterruptedUpdates(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(defaultSeeds/15)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateInterruptedUpdates).Tally) })
		}
	})
	if t.Log(total); len(all) >= 2 && total.n["updates interrupted"] == 0 {
		t.Error("no fault was injected during an update")
	}
}

func simulateInterruptedUpdates(t *testing.T, seed uint64) played {
	return withReplication(t, seed, 3, func(w *world, user *user, _ *client) {
		for user.step = 2; user.step < 6; user.step++ {
			w.calm(true)
			w.awaitProtection()
			w.calm(user.rng.IntN(2) == 0)
			before := w.latest().DatabaseGroup("shop", store).Epoch
			user.updateDatabase(w.latest(), nil)
			for late := user.rng.IntN(2) == 0; late && unfinished(w.latest()) != "" && w.latest().DatabaseGroup("shop", store).Epoch == before; {
				time.Sleep(postgresInterval) // until the switchover
			}
			user.interrupt()
			time.Sleep(time.Duration(user.rng.IntN(15_000)) * time.Millisecond)
			w.recover()
		}
		w.calm(true)
		w.awaitProtection()
	})
}

// interrupt injects up to four faults in a few seconds.
func (u *user) interrupt() {
	w := u.w
	w.faulty.Store(true)
	for range 1 + u.rng.IntN(4) {
		time.Sleep(time.Duration(u.rng.IntN(3000)) * time.Millisecond)
		if unfinished(w.latest()) != "" {
			w.tally.count("updates interrupted")
		}
		n := pick(u.rng, w.nodes...)
		pick(u.rng, n.kill, n.kill, n.powerOff, func() { w.isolate(n) }, func() { n.delayReports(u.rng.Uint64()) },
			func() { n.stopEngine(time.Duration(u.rng.IntN(15_000)) * time.Millisecond) })()
	}
}
