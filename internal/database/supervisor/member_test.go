//go:build linux

package supervisor

import (
	"errors"
	"math"
	"os"
	"syscall"
	"testing"
	"time"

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

func TestOnlyAServerThatExitsByItselfIsDamaged(t *testing.T) {
	for status, want := range map[syscall.WaitStatus]bool{syscall.WaitStatus(syscall.SIGKILL): false, syscall.WaitStatus(syscall.SIGSEGV): true} {
		m := &member{supervisor: &supervisor{image: &image{data: t.TempDir(), dir: t.TempDir(), major: 17}, children: testChildren()}}
		m.State = fsm.MemberEligible
		if err := os.WriteFile(m.inData("PG_VERSION"), []byte("17\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		exited := &process{done: make(chan struct{}), status: status}
		close(exited.done)
		for range 2 * maxCrashes {
			m.server = &server{process: exited, started: time.Now(), accepted: true, oomKills: math.MaxInt64}
			m.noteExit()
		}
		err := m.startMember(t.Context(), launch{standby: true})
		if _, got := errors.AsType[damage](err); got != want {
			t.Errorf("after %s: %v", status.Signal(), err)
		}
	}
}
