package readiness

import (
	"testing"
	"time"
)

func TestOneProjectDoesNotKeepANodeUnready(t *testing.T) {
	for name, tt := range map[string]struct {
		warmup
		total, stalled time.Duration
		want           bool
	}{
		"projects start one after another": {warmup{placing: true, served: 3}, 5 * time.Minute, time.Second, true},
		"one holds up the others":          {warmup{placing: true, served: 3}, stallTimeout, stallTimeout, false},
		"nothing else can be served":       {warmup{placing: true}, 5 * time.Minute, 5 * time.Minute, true},
		"the only project hangs":           {warmup{placing: true}, warmupTimeout, warmupTimeout, false},
		"one does not resume":              {warmup{resuming: true, served: 1}, resumeTimeout, resumeTimeout, false},
		"one cannot be placed":             {warmup{unplaced: true}, orderGrace, orderGrace, false},
	} {
		if got := tt.waits(tt.total, tt.stalled, tt.stalled); got != tt.want {
			t.Errorf("%s: waits is %t", name, got)
		}
	}
}
