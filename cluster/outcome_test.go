package cluster

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// slowLog is a log on a slow disk.
type slowLog struct {
	raft.LogStore
	takes time.Duration
}

func (l slowLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(l.takes)
	return l.LogStore.StoreLogs(logs)
}

// With slow disks, a write takes longer than the timeout for an unresponsive leader. It is still acknowledged.
func TestSlowDisksAcknowledgeForwardedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, true, func(c *Config) {
			c.wrap = func(s stores) stores { s.log = slowLog{s.log, 600 * time.Millisecond}; return s }
		})
		g.form(3)
		follower, before := g.follower(), g.leader().Stats().LastIndex
		for _, id := range []string{"one", "two", "three"} {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			if _, err := follower.Propose(ctx, command(id)); err != nil {
				t.Errorf("%s: %v", id, err)
			}
			cancel()
		}
		if entries := g.leader().Stats().LastIndex - before; entries != 3 {
			t.Errorf("three writes took %d entries", entries)
		}
	})
}

// A write that a lost leader replicated to another node is still committed, so a "no leader" error would wrongly imply
// that it failed.
func TestAWriteThatIsInALogIsNotRefused(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		leader := g.leader()
		var others []string
		for id := range g.nodes {
			if id != leader.id {
				others = append(others, id)
			}
		}
		g.memory.Isolate(others[1])
		g.memory.Cut(others[0], leader.id) // it receives the entry, but its response is lost
		if _, err := leader.Propose(soon(t), command("stored")); errs.CodeOf(err) != errs.Timeout || errs.From(err).Hint == "" {
			t.Errorf("it is answered by %v", err)
		}
		if _, err := leader.Propose(soon(t), command("never sent")); errs.CodeOf(err) != errs.NoLeader {
			t.Errorf("the next one is answered by %v", err)
		}
		g.memory.Heal()
		g.agree([]string{"stored"})
	})
}

// halting is a state machine that can be made to stop applying the log.
type halting struct {
	*record
	halted atomic.Bool
}

func (h *halting) Apply(index, term uint64, entry []byte) []fsm.Result {
	if h.halted.Load() {
		return nil
	}
	return h.record.Apply(index, term, entry)
}

// If a leader on an old version cannot apply a command, the other nodes apply it and report the result.
func TestHaltedLeaderDoesNotRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machines := map[string]*halting{}
		g := newGroup(t, true, func(c *Config) {
			machines[c.NodeID] = &halting{record: c.Machine.(*record)}
			c.Machine = machines[c.NodeID]
		})
		g.form(3)
		old, other := g.leader(), g.follower()
		machines[old.id].halted.Store(true)
		done := make(chan error, 1)
		go func() {
			_, err := old.Propose(soon(t), command("from tomorrow"))
			done <- err
		}()
		g.until("the others have applied it", func() bool { return other.machine.has("from tomorrow") })
		g.must(old.TransferLeadership(soon(t)))
		if err := <-done; err != nil {
			t.Error(err)
		}
		g.kill(old.id)
		g.agree([]string{"from tomorrow"})
	})
}

// An unreachable member is polled periodically, not on every write.
func TestWritesDoNotPollUnreachableNodes(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T, g *group) {
		var asked atomic.Int32
		away := g.memory.Node("away")
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
		})}
		served := make(chan struct{})
		go func() {
			defer close(served)
			_ = server.Serve(away.HTTP()) // ends with ErrServerClosed
		}()
		ctx, cancel := context.WithCancel(t.Context())
		leader, desired, stopped := g.leader(), append(g.desired, DesiredMember{ID: "away", Addr: away.Addr()}), make(chan struct{})
		began := time.Now()
		go func() {
			defer close(stopped)
			leader.ManageMembers(ctx, func() []DesiredMember { return desired }, leader.machine.next)
		}()
		for i := range 500 {
			g.propose(leader, fmt.Sprint(i))
		}
		g.until("it was asked", func() bool { return asked.Load() > 0 })
		most := 1 + int32(time.Since(began)/leader.cfg.Timing.Try)
		cancel()
		<-stopped
		g.must(server.Close())
		<-served
		if n := asked.Load(); n > most {
			t.Errorf("it was asked %d times, %d would do", n, most)
		}
	})
}
