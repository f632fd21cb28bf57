package sim

import (
	"math/rand/v2"
	"time"

	"kontiki/fsm"
)

// startBelowNewest makes every third seed form its cluster at an older level. The first such seed uses oldest, and the
// following ones go through the others, newest first.
func (w *world) startBelowNewest(oldest fsm.Level) {
	if w.seed%3 == 2 {
		count := uint64(fsm.LevelNewest - oldest)
		w.level = oldest + fsm.Level((count-w.seed/3%count)%count)
	}
}

// upgradeWithin raises the level to the newest at a random time, unless the cluster was formed at that level.
func (c *clients) upgradeWithin(span time.Duration) {
	if c.w.level == fsm.LevelNewest {
		return
	}
	operator := &client{clients: c, name: "operator", rng: rand.New(rand.NewPCG(c.w.seed, 9))}
	c.wg.Go(func() {
		time.Sleep(time.Duration(operator.rng.Int64N(int64(span))))
		if r := operator.write("upgrade", func(*node) (fsm.Body, error) { return fsm.ClusterLevel{Level: fsm.LevelNewest}, nil }); r.Err != nil {
			c.w.t.Errorf("seed %d: the upgrade from level %d is refused: %v", c.w.seed, c.w.level, r.Err)
		}
		c.w.tally.count("upgrades")
	})
}
