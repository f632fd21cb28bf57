package trash_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/volume/trash"
)

func TestAProjectsLatestLossIsReportedForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes := 0
		l, d := trash.Losses{Changed: func() { changes++ }}, &fsm.Deployment{Project: "shop"}
		l.Lost(d, []string{"/old.db"}, errors.New("timeout"))
		l.Lost(d, []string{"/app\n.db"}, errors.New("no space"))
		if got := l.Recent(); len(got) != 1 || got[0].Paths != `/app\n.db` || got[0].Error != "no space" || changes != 2 {
			t.Errorf("got %+v after %d changes", got, changes)
		}
		if time.Sleep(24 * time.Hour); len(l.Recent()) != 0 {
			t.Errorf("after a day: %+v", l.Recent())
		}
	})
}
