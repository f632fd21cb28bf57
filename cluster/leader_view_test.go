package cluster

import (
	"testing"
	"time"
)

// A heartbeat from an earlier term that fails after the node is re-elected is ignored. Otherwise the follower would
// count as lost for the whole new term.
func TestHeartbeatOfAnEarlierTermIsIgnored(t *testing.T) {
	var v view
	v.init()
	now := time.Now()
	v.recordHeartbeat(heartbeat{to: "n2", term: 4, sent: now})
	v.recordHeartbeat(heartbeat{to: "n2", term: 6, sent: now.Add(time.Second)})
	v.recordHeartbeat(heartbeat{to: "n2", term: 4, sent: now.Add(2 * time.Second), failed: true})
	if got := v.heartbeats["n2"]; got.failed || got.term != 6 {
		t.Errorf("n2 is judged by %+v", got)
	}
}

// Silence is measured from the last acknowledged heartbeat, or the first of the term, and ends with the next
// acknowledgement.
func TestSilenceIsCountedFromTheLastResponse(t *testing.T) {
	var v view
	v.init()
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }
	for _, step := range []struct {
		term   uint64
		sent   int
		failed bool
		since  int
	}{{1, 10, true, 10}, {1, 11, true, 10}, {1, 12, false, 12}, {1, 13, true, 12}, {1, 14, true, 12}, {2, 20, true, 20}, {2, 21, false, 21}} {
		v.recordHeartbeat(heartbeat{to: "n2", term: step.term, sent: at(step.sent), failed: step.failed})
		if got := v.heartbeats["n2"]; got.failed != step.failed || !got.sent.Equal(at(step.since)) {
			t.Fatalf("after %+v: %+v", step, got)
		}
	}
}
