//go:build bench

package bench

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/internal/mirror/postgrestest"
	"kontiki/systemtest/harness"
)

// TestBenchMirrorLag measures how far the mirror is behind while 32 clients write as fast as they can.
func TestBenchMirrorLag(t *testing.T) {
	db := postgrestest.Start(t, postgrestest.Options{Durable: true}).Database(t)
	c := harness.StartCluster(t, 3, harness.Options{Env: func(*harness.Node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	hc := benchClient()
	for w := range 32 {
		if err := send(hc, http.MethodPost, "http://"+c.Nodes[0].APIAddr+"/api/projects", c.Token, fmt.Appendf(nil, `{"name":"p%d"}`, w)); err != nil {
			t.Fatal(err)
		}
	}
	leader := c.Client(t, c.Leader(t))
	var lags []float64
	var before, last api.MirrorStatus
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			s, err := leader.Mirror(ctx)
			if err != nil {
				continue // the run is over or the leader is busy; use the next sample
			}
			if before.State == "" {
				before = s
			}
			lags, last = append(lags, s.LagSeconds), s
		}
	})
	got := rate(t, 32, func(w, i int) error {
		n := c.Nodes[w%len(c.Nodes)]
		return send(hc, http.MethodPatch, fmt.Sprintf("http://%s/api/projects/p%d", n.APIAddr, w), c.Token, fmt.Appendf(nil, `{"metadata":{"count":"%d"}}`, i))
	})
	stop()
	wg.Wait()
	if len(lags) < 20 {
		t.Fatalf("only %d looks", len(lags))
	}
	slices.Sort(lags)
	p50, p99 := lags[len(lags)/2], lags[len(lags)*99/100]
	header("Lag of the mirror under HTTP writes of 32 clients through all nodes", "writes/s", "rows/s", "p50", "p99", "max", "target")
	row(fmt.Sprintf("%.0f", got), fmt.Sprintf("%.0f", float64(last.Rows-before.Rows)/benchFor.Seconds()), seconds(p50), seconds(p99), seconds(lags[len(lags)-1]), "p99 1s")
	if p99 > 1 {
		t.Errorf("p99 is %s, the target is 1s", seconds(p99))
	}
}

func seconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond)
}
