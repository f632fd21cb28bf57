package readiness

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/cluster"
)

// firewalled is a Raft group whose leader's heartbeats arrive, whatever happens to the requests to it.
type firewalled struct {
	Raft
	leader, found string
	term          uint64
	err           error
}

func (r *firewalled) LeaderID() string                              { return r.leader }
func (r *firewalled) Stats() cluster.Stats                          { return cluster.Stats{Term: r.term} }
func (r *firewalled) LazyReadIndex(context.Context) (uint64, error) { return 0, r.err }
func (r *firewalled) FindLeader(context.Context, string) string     { return r.found }
func (*firewalled) Voters() []string                                { return []string{"n1", "n2", "n3"} }

func TestUnreachableLeader(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*firewalled)
		later  string
	}{
		{"the port is opened", func(r *firewalled) { r.err = nil }, ""},
		{"the leader responds but confirms no reads", func(r *firewalled) { r.found = "n2" }, ""},
		{"there is no leader", func(r *firewalled) { r.leader = "" }, ""},
		{"this node is the leader", func(r *firewalled) { r.leader = "n1" }, ""},
		{"another leader", func(r *firewalled) { r.leader = "n3" }, "n3"},
		{"another term", func(r *firewalled) { r.term++ }, "n2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			raft := &firewalled{leader: "n2", err: errors.New("timeout")}
			tracker := New(Config{Node: "n1", Raft: raft})
			wantAfter := func(d time.Duration, want string) {
				t.Helper()
				for range d / pollInterval {
					_, _ = tracker.leaderCommitIndex(t.Context())
					time.Sleep(pollInterval) // virtual time
				}
				if got := tracker.UnreachableLeader(); got != want {
					t.Errorf("%s: got %q after %s, want %q", tt.name, got, d, want)
				}
			}
			wantAfter(unreachableAfter-pollInterval, "")
			wantAfter(pollInterval, "n2")
			tt.change(raft)
			wantAfter(pollInterval, "")
			wantAfter(unreachableAfter, tt.later)
		})
	}
}
