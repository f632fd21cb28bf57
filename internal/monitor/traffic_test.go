package monitor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/monitor"
)

func TestTrafficIsSummedOverNodesAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401"})
		log.Must(t, fsm.ProjectCreate{Name: "shop"})
		a, b := monitor.NewTrafficHistory(log.State), monitor.NewTrafficHistory(log.State)
		sum := func(r api.TrafficRange) api.Traffic {
			return monitor.SumTraffic([]monitor.NodeTraffic{a.Report("shop", r), b.Report("shop", r)}, r, log.State().Project("shop").CreatedAt, fsm.Now())
		}
		for range 90 {
			a.Record("shop", 200, 10*time.Millisecond)
		}
		for range 10 {
			b.Record("shop", 503, time.Second)
		}
		time.Sleep(2 * time.Minute)
		b.Record("shop", 404, time.Hour)
		b.Record("deleted", 200, 0)

		got := sum(api.TrafficHour)
		if p := got.Points[57]; p.Requests != 100 || p.ServerErrors != 10 || p.P50 < 7 || p.P50 > 14 || p.P95 < 700 || p.P95 > 1400 {
			t.Errorf("two minutes ago: %+v", p)
		}
		if got.Points[58].Requests != 0 || got.Points[59].ClientErrors != 1 || got.Total.Requests != 101 || got.CompleteSince != 0 {
			t.Errorf("got %+v", got)
		}
		time.Sleep(time.Hour)
		if hour, day := sum(api.TrafficHour).Total, sum(api.TrafficDay).Total; hour.Requests != 0 || day.Requests != 101 {
			t.Errorf("after an hour: %+v and %+v", hour, day)
		}
		b = monitor.NewTrafficHistory(log.State)
		if got := sum(api.TrafficDay); got.CompleteSince != fsm.Now() {
			t.Errorf("after a restart, the counts are complete since %v", got.CompleteSince)
		}
		for range 48 * 60 {
			time.Sleep(time.Minute)
			a.Record("shop", 200, 0)
		}
		if hour, day := len(a.Report("shop", api.TrafficHour).Buckets), len(a.Report("shop", api.TrafficDay).Buckets); hour != 60 || day != 96 {
			t.Errorf("after two days, the node keeps %d and %d buckets", hour, day)
		}
		log.Must(t, fsm.ProjectDelete{Name: "shop"})
		log.Must(t, fsm.ProjectCreate{Name: "shop"})
		if got := sum(api.TrafficDay).Total; got.Requests != 0 {
			t.Errorf("a new project has the traffic of a deleted one: %+v", got)
		}
	})
}
