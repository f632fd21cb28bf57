//go:build linux

package supervisor

import (
	"testing"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
)

func TestAMemberNeverReturnsToAnEarlierEpoch(t *testing.T) {
	s := &supervisor{image: &image{mode: fsm.PostgresReplicated}, loaded: state{Group: "g", Member: "a", Epoch: 3, Index: 100}, endEpoch: func() {}}
	for _, row := range []struct {
		group    string
		epoch    uint32
		index    uint64
		accepted bool
	}{{"g", 2, 200, false}, {"g", 3, 99, false}, {"g", 4, 201, true}, {"g", 3, 202, false}, {"restored", 0, 203, true}} {
		err := s.accept(failover.Order{Group: row.group, Member: "a", Members: []string{"a"}, Password: "x", Epoch: row.epoch, Index: row.index})
		if accepted := s.currentOrder().Index == row.index; err != nil || accepted != row.accepted {
			t.Errorf("%+v: accepted is %t, error %v", row, accepted, err)
		}
	}
}
