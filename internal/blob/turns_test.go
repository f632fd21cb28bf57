package blob

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestATurnLastsUntilItsReceiverIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, began := newTurns(), time.Now()
		waited := func(name string) time.Duration {
			all.await(t.Context(), name)()
			return time.Since(began)
		}
		for _, name := range []string{"", "", "", "a", "frozen"} { // a turn without a name ends with the transfer
			if d := waited(name); d != 0 {
				t.Fatalf("%q waited %s", name, d)
			}
		}
		time.AfterFunc(time.Second, func() { all.end("a"); all.end("a"); all.end("unknown") })
		if first, second := waited("b"), waited("c"); first != time.Second || second != maxTurn {
			t.Errorf("the next turns began after %s and %s", first, second)
		}
		time.Sleep(maxTurn)
		if synctest.Wait(); len(all.named) != 0 || len(all.slots) != 0 {
			t.Errorf("%d names and %d turns are left", len(all.named), len(all.slots))
		}
	})
}
