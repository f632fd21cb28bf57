package trash_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/volume/trash"
)

func TestAServicesLatestLossIsReportedForADay(t *testing.T) {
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

func TestEachServicesLossIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := trash.Losses{Changed: func() {}}, fsm.Now()
		for _, service := range []string{"web", "db", "web"} {
			d := &fsm.Deployment{ID: service, Project: "shop"}
			d.Service = service
			l.Lost(d, []string{"/app.db"}, errors.New("no space"))
			time.Sleep(time.Second)
		}
		if got := l.Recent(); len(got) != 2 || got[0].Deployment != "web" || got[0].At != began || got[1].Deployment != "db" {
			t.Errorf("got %+v", got)
		}
	})
}
