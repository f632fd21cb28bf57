package proxy

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestDrain(t *testing.T) {
	for name, c := range map[string]struct {
		play    func(*traffic) // what happens meanwhile
		limit   time.Duration
		drained bool
		took    time.Duration
	}{
		"no requests": {play: func(*traffic) {}, limit: time.Minute, drained: true, took: idlePeriod},
		"a request that ends": {play: func(tr *traffic) { tr.begin("D"); time.Sleep(time.Second); tr.end("D") }, limit: time.Minute, drained: true,
			took: time.Second + idlePeriod},
		"a request that never ends": {play: func(tr *traffic) { tr.begin("D") }, limit: 5 * time.Second, took: 5 * time.Second},
		"consecutive requests": {play: func(tr *traffic) {
			for range 10 {
				tr.begin("D")
				tr.end("D")
				time.Sleep(200 * time.Millisecond)
			}
		}, limit: time.Minute, drained: true, took: 1800*time.Millisecond + idlePeriod},
		"zero limit": {play: func(*traffic) {}, limit: 0, took: 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := New(nil, slog.New(slog.DiscardHandler))
				go c.play(&p.traffic)
				synctest.Wait()
				began := time.Now()
				drained, err := p.Drain(t.Context(), "D", c.limit)
				took := time.Since(began)
				if drained != c.drained || err != nil || took < c.took || took > c.took+idlePeriod/5 {
					t.Errorf("drained %v after %s, %v; want %v after %s", drained, took, err, c.drained, c.took)
				}
				time.Sleep(time.Minute) // until play has finished
			})
		})
	}
}
