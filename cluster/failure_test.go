package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// gatedLog is a log whose writes block while its gate is shut, like a disk that hangs.
type gatedLog struct {
	raft.LogStore
	mu   sync.Mutex
	wait chan struct{}

	waiting atomic.Int32
}

// install makes it the log store of n1.
func (l *gatedLog) install(c *Config) {
	if c.NodeID == "n1" {
		c.wrap = func(s stores) stores { l.LogStore, s.log = s.log, l; return s }
	}
}

func (l *gatedLog) block() (open func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	gate := make(chan struct{})
	l.wait = gate
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.wait = nil
		close(gate)
	})
}

func (l *gatedLog) StoreLogs(logs []*raft.Log) error {
	l.mu.Lock()
	gate := l.wait
	l.mu.Unlock()
	if gate != nil {
		l.waiting.Add(1)
		<-gate
		l.waiting.Add(-1)
	}
	return l.LogStore.StoreLogs(logs)
}

// brokenStore fails one kind of operation on demand.
type brokenStore struct {
	raft.LogStore
	raft.StableStore
	read, write, set, truncate atomic.Pointer[error]
}

func (b *brokenStore) install(c *Config) {
	if c.NodeID == "n1" {
		c.wrap = func(s stores) stores {
			b.LogStore, b.StableStore = s.log, s.stable
			s.log, s.stable = b, b
			return s
		}
	}
}

func failing(p *atomic.Pointer[error]) error {
	if err := p.Load(); err != nil {
		return *err
	}
	return nil
}

func (b *brokenStore) GetLog(i uint64, l *raft.Log) error {
	if err := failing(&b.read); err != nil {
		return err
	}
	return b.LogStore.GetLog(i, l)
}

func (b *brokenStore) StoreLogs(l []*raft.Log) error {
	if err := failing(&b.write); err != nil {
		return err
	}
	return b.LogStore.StoreLogs(l)
}

func (b *brokenStore) Set(k, v []byte) error {
	if err := failing(&b.set); err != nil {
		return err
	}
	return b.StableStore.Set(k, v)
}

func (b *brokenStore) DeleteRange(first, last uint64) error {
	if err := failing(&b.truncate); err != nil {
		return err
	}
	return b.LogStore.DeleteRange(first, last)
}

// lead makes the given node the leader.
func (g *group) lead(id string) *node {
	g.t.Helper()
	g.until(id+" leads", func() bool {
		leader := g.leader()
		if leader.id != id {
			leader.TransferLeadership(soon(g.t)) // retried if another node wins
		}
		return leader.id == id
	})
	return g.nodes[id]
}

// failed waits for a node's fatal error.
func failed(t *testing.T, n *node) error {
	t.Helper()
	select {
	case err := <-n.Failed():
		return err
	case <-soon(t).Done():
		t.Fatal("the failure does not show")
		return nil
	}
}

// A leader with a full disk stops acknowledging writes and reports why, and the other nodes continue. Once space is
// free, it rejoins and catches up.
func TestDiskFullUnderTheLeader(t *testing.T) {
	broken := &brokenStore{}
	g := newGroup(t, false, broken.install)
	g.form(3)
	for _, n := range g.nodes {
		n.SetStep(len(timeoutTiers) - 1) // an unplanned election would stop n1 before it sends the write
	}
	n := g.lead("n1")
	full := error(syscall.ENOSPC)
	broken.write.Store(&full)
	_, err := n.Propose(soon(t), command("on a full disk"))
	if err == nil || errs.CodeOf(err) != errs.Timeout {
		t.Errorf("the outcome is unknown: %v", err)
	}
	if err := failed(t, n); errs.CodeOf(err) != errs.DiskFull || !strings.Contains(err.Error(), n.store.path) {
		t.Errorf("it must name the path: %v", err)
	}
	g.kill("n1")
	g.propose(g.leader(), "meanwhile")
	broken.write.Store(nil)
	back := g.open("n1")
	g.until("it catches up", func() bool { return slices.Equal(back.machine.ids(), g.leader().machine.ids()) })
}

func TestFailingStoreEndsTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		breakIt func(*brokenStore, *error)
		code    errs.Code
		provoke func(g *group, n *node)
	}{
		"a follower cannot write":     {func(b *brokenStore, e *error) { b.write.Store(e) }, errs.Unavailable, nil},
		"the term cannot be written":  {func(b *brokenStore, e *error) { b.set.Store(e) }, errs.Unavailable, handOver},
		"an entry cannot be read":     {func(b *brokenStore, e *error) { b.read.Store(e) }, errs.StateCorrupt, fallBehind},
		"the log cannot be truncated": {func(b *brokenStore, e *error) { b.truncate.Store(e) }, errs.Unavailable, compact},
	} {
		t.Run(name, func(t *testing.T) {
			broken := &brokenStore{}
			g := newGroup(t, true, func(c *Config) {
				broken.install(c)
				c.Snapshots.Trailing = minTrailing
			})
			g.form(3)
			g.until("another one leads", func() bool {
				if leader := g.leader(); leader.id == "n1" {
					leader.TransferLeadership(soon(t))
					return false
				}
				return true
			})
			n := g.nodes["n1"]
			eio := error(syscall.EIO)
			c.breakIt(broken, &eio)
			if c.provoke != nil {
				c.provoke(g, n)
			}
			g.propose(g.leader(), "the others go on")
			if err := failed(t, n); errs.CodeOf(err) != c.code || errs.From(err).Hint == "" {
				t.Errorf("%v", err)
			}
		})
	}
}

// handOver starts a new term, by a leadership transfer or an election.
func handOver(g *group, _ *node) { g.leader().TransferLeadership(soon(g.t)) }

// fallBehind makes the node store more entries at once than its cache holds, so that it has to read some back.
func fallBehind(g *group, n *node) {
	g.memory.Isolate(n.id)
	for i := range 40 {
		g.propose(g.leader(), fmt.Sprint("more-", i))
	}
	g.memory.Heal()
}

func compact(g *group, n *node) {
	for i := range minTrailing {
		g.propose(g.leader(), fmt.Sprint("more-", i))
	}
	g.until("the node has applied the entries", func() bool { return len(n.machine.ids()) >= minTrailing }) // or there is nothing to snapshot
	n.Snapshot(soon(g.t))                                                                                   // expected to fail when it truncates the log
}

// A leader whose disk hangs is replaced, although it cannot report the problem.
func TestHangingDisk(t *testing.T) {
	gate := &gatedLog{}
	g := newGroup(t, false, func(c *Config) {
		gate.install(c)
		c.Timing.Stall = 50 * time.Millisecond
	})
	g.form(3)
	old := g.lead("n1")
	open := gate.block()
	defer open()
	done := make(chan error, 1)
	go func() {
		_, err := old.Propose(soon(t), command("into the hanging disk"))
		done <- err
	}()
	g.until("another one leads", func() bool {
		for _, n := range g.nodes {
			if n != old && n.IsLeader() && g.follow(n) {
				return true
			}
		}
		return false
	})
	g.until("it shows", func() bool { return old.Stats().DiskStalled }) // on a busy machine, the leader may have changed already
	open()
	if err := <-done; err != nil {
		t.Errorf("the write goes on under the next leader: %v", err)
	}
	g.until("it has lost", func() bool { return !old.IsLeader() || old.raft.CurrentTerm() > 2 })
	g.agree([]string{"into the hanging disk"})
}

// A node whose store has failed is stopped while it may still appear to be the leader. Raft would accept a leadership
// transfer and never respond.
func TestNothingIsHandedOverWhenTheStoreHasFailed(t *testing.T) {
	gate := &gatedLog{}
	g := newGroup(t, false, gate.install)
	g.form(3)
	old := g.lead("n1")
	open := gate.block()
	defer open()
	written := make(chan error, 1)
	go func() {
		_, err := old.Propose(soon(t), command("into the hanging disk"))
		written <- err
	}()
	g.until("Raft is busy with it", func() bool { return gate.waiting.Load() > 0 })
	old.life.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := old.TransferLeadership(ctx); ctx.Err() != nil {
		t.Errorf("it waited for an answer: %v", err)
	}
	open()
	<-written
}

// Normal operation reaches every fault point, and an error at any of them loses no write.
func TestFaultPoints(t *testing.T) {
	testtier.Slow(t)
	for _, point := range []string{"cluster.store.before", "cluster.store.after", "cluster.term.before", "cluster.term.after"} {
		t.Run(point, func(t *testing.T) {
			g := newGroup(t, false, nil)
			g.form(3)
			g.propose(g.leader(), "before")
			arm(t, point)
			handOver(g, nil)
			var hit *node
			g.until("one has failed", func() bool {
				for _, n := range g.nodes {
					if n.life.ctx.Err() != nil {
						hit = n
					}
				}
				return hit != nil
			})
			if err := failed(t, hit); !errors.Is(err, fault.ErrInjected) {
				t.Error(err)
			}
			g.kill(hit.id)
			g.propose(g.leader(), "after")
			g.open(hit.id)
			g.agree([]string{"before", "after"})
		})
	}
	for _, point := range []string{"cluster.forward.before", "cluster.forward.after"} {
		t.Run(point, func(t *testing.T) {
			g := newGroup(t, true, nil)
			g.form(3)
			arm(t, point)
			g.propose(g.follower(), "through a fault") // it is retried
			g.agree([]string{"through a fault"})
		})
	}
	for _, point := range []string{"cluster.members.before", "cluster.members.after"} {
		t.Run(point, func(t *testing.T) {
			g := newGroup(t, true, nil)
			g.form(1)
			g.open("n2")
			arm(t, point)
			g.join(2)
		})
	}
	for _, point := range []string{"cluster.snapshot.before", "cluster.snapshot.after", "cluster.truncate.before", "cluster.truncate.after"} {
		t.Run(point, func(t *testing.T) {
			g := newGroup(t, false, func(c *Config) { c.Snapshots.Trailing = minTrailing })
			g.form(1)
			for i := range minTrailing {
				g.propose(g.leader(), fmt.Sprint(i))
			}
			want := g.leader().machine.ids()
			arm(t, point)
			if err := g.leader().Snapshot(soon(t)); err == nil {
				t.Error("the snapshot succeeds")
			}
			g.kill("n1")
			g.open("n1")
			g.until("it has everything", func() bool { return slices.Equal(g.nodes["n1"].machine.ids(), want) })
		})
	}
}

// arm makes a fault point fail once, and asserts at the end of the test that it fired.
func arm(t *testing.T, point string) {
	t.Helper()
	dir := t.TempDir()
	if err := fault.Arm(point+"=error", dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := fault.Point(point); err != nil {
			t.Errorf("%s did not fire", point)
		}
		if err := fault.Arm("", ""); err != nil {
			t.Error(err)
		}
	})
}

// If a failure shuts Raft down under load, some committed entries never get a response. Stopping must not wait for
// them.
func TestALeaderThatFailsUnderLoadStops(t *testing.T) {
	for range 5 {
		broken := &brokenStore{}
		g := newGroup(t, true, func(c *Config) {
			broken.install(c)
			c.Timing.Try = 100 * time.Millisecond
			c.Snapshots.Trailing = minTrailing
		})
		g.form(1)
		n := g.leader()
		var load sync.WaitGroup
		for w := range 8 {
			load.Go(func() {
				for i := 0; ; i++ {
					if _, err := n.Propose(soon(t), command(fmt.Sprint(w, "-", i))); err != nil {
						return
					}
				}
			})
		}
		g.until("the load is on", func() bool { return len(n.machine.ids()) > 8*minTrailing }) // up to eight share an entry
		eio := error(syscall.EIO)
		broken.truncate.Store(&eio)
		n.Snapshot(soon(t)) // fails as it truncates the log
		if err := failed(t, n); errs.CodeOf(err) != errs.Unavailable {
			t.Error(err)
		}
		n.Cluster.Kill()
		load.Wait()
	}
}

func TestAFailedWriteAtTheStartIsNotReportedAsDamage(t *testing.T) {
	g := newGroup(t, false, nil)
	g.form(1)
	n := g.leader()
	g.kill(n.id)
	arm(t, "cluster.term.before")
	if _, err := g.tryOpen(n.id, true); !errors.Is(err, fault.ErrInjected) || errs.CodeOf(err) == errs.StateCorrupt {
		t.Errorf("got %v", err)
	}
}
