package fsm_test

import (
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestLaterPromotionsDoNotHideThatAStandbyWasAhead(t *testing.T) {
	c := fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	missed := c.Group().Epoch
	for i := range uint64(3) {
		c.Fence()
		g := c.Group()
		c.Must(t, fsm.DatabasePromote{Group: g.Ref(), Member: g.Primary,
			Reports: []fsm.FenceReport{{Member: g.Primary, Epoch: g.Epoch, Position: fsm.WALPosition{Timeline: g.Epoch - 1, LSN: 5000 + 100*i}}}})
		for lsn, want := range map[uint64]bool{5000: false, 5001: true} {
			if ahead, same := c.Group().Overtakes(fsm.WALPosition{Timeline: missed, LSN: lsn}); ahead != want || same != want {
				t.Errorf("after %d promotions, a standby at %d is ahead: %t", i+1, lsn, ahead)
			}
		}
	}
}
