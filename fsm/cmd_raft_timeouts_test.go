package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestClusterTiming(t *testing.T) {
	m := three(t)
	if got := NewCommand(ClusterTiming{Step: 1}, "node:n1").Needs; got != Level2 {
		t.Errorf("it takes level %d", got)
	}
	m.ok(ClusterLevel{Level: Level2})
	m.refuse(errs.Conflict, ClusterTiming{Step: 0})
	m.ok(ClusterTiming{Step: 2})
	if got := m.f.Timing(); got != 2 {
		t.Errorf("step %d", got)
	}
	m.refuse(errs.BadCommand, ClusterTiming{Step: TimingSteps})
	m.refuse(errs.BadCommand, ClusterTiming{Step: -1})
	m.ok(ClusterTiming{Step: 0})
	if got := m.f.Timing(); got != 0 {
		t.Errorf("step %d", got)
	}
}
