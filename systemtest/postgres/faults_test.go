//go:build linux && faults

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/engine/docker/dockertest"
)

var allRounds = []round{powerOff, partition, isolation, freeze, crash, falseAlarm, standbyRestart, twoDown, standbysDown, allRestart, staleTail, candidateDies, switchover, replacement}

// TestSeededRounds plays KONTIKI_ROUNDS rounds, each kind equally often.
func TestSeededRounds(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	n, err := strconv.Atoi(cmp.Or(os.Getenv("KONTIKI_ROUNDS"), "100"))
	must(t, err)
	c, rounds := startCluster(t, unpack(t)), slices.Clone(allRounds)
	for i := range n {
		if i%len(rounds) == 0 {
			c.rand.Shuffle(len(rounds), func(i, j int) { rounds[i], rounds[j] = rounds[j], rounds[i] })
		}
		c.play(rounds[i%len(rounds)])
	}
	c.finish()
}

// TestKillAtEveryFaultPoint kills each container the first time that it reaches the point.
func TestKillAtEveryFaultPoint(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	c.locked(func() { c.restart = true })
	for _, test := range []struct {
		point string
		round *round // that reaches it, if the restart of all members does not
	}{
		{"postgres.epoch.before", nil}, {"postgres.epoch.after", nil}, {"postgres.fence.after", nil}, {"postgres.follow.before", nil},
		{"postgres.promote.before", nil}, {"postgres.promote.placeholders", nil}, {"postgres.promote.after", nil}, {"postgres.barrier.after", nil},
		{"postgres.handover.before", &switchover}, {"postgres.handover.after", &switchover},
		{"postgres.rewind.before", &partition}, {"postgres.rewind.after", &partition}, {"postgres.copy.after", &replacement},
	} {
		epoch := c.group().Epoch
		c.locked(func() {
			c.note("point: %s", test.point)
			c.endBackoff()
			for _, h := range c.hosts {
				h.kill()
				h.fault = test.point + "=kill"
			}
		})
		c.awaitFailover(epoch)
		if c.settle(); test.round != nil {
			c.play(*test.round)
		}
		if !slices.ContainsFunc(c.hosts, func(h *host) bool { return h.fired(test.point) }) {
			t.Fatalf("%s did not fire", test.point)
		}
		t.Logf("%s: %d commits, epoch %d", test.point, c.requireNoLoss(), c.group().Epoch)
	}
	c.finish()
}

func TestAStopLetsARewindFinish(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	const point = "postgres.rewind.before"
	c := startCluster(t, unpack(t))
	epoch := c.group().Epoch
	p, a, b := c.roles()
	c.cut(p, a, b)
	p.writeUnreplicated()
	c.kill(p)
	c.awaitFailover(epoch)
	p.fault = point + "=hold"
	c.heal()
	c.await("the former primary rewinds", func(*fsm.DatabaseGroup) bool { return p.fired(point) })
	must(t, p.cmd.Process.Signal(syscall.SIGTERM))
	fired, _ := filepath.Glob(filepath.Dir(p.volumes) + "/*/faults/" + point + ".fired") // the pattern is valid
	must(t, os.WriteFile(strings.TrimSuffix(fired[0], "fired")+"release", nil, 0o644))
	<-p.exited
	c.start(p)
	if c.finish(); c.group().Named > 3 {
		t.Errorf("the member was replaced: %s", c.describe())
	}
}

// TestWeakenedProtocolsLoseCommits shows that the rounds would notice a flaw. Forged reports get past Apply.
func TestWeakenedProtocolsLoseCommits(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	m := unpack(t)
	weaken := func(name string, play func(c *cluster, p, a, b *host)) {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, m)
			epoch := c.group().Epoch
			p, a, b := c.roles()
			play(c, p, a, b)
			c.await("a member is promoted", func(g *fsm.DatabaseGroup) bool {
				return g.Epoch > epoch && g.Phase != fsm.GroupFencing && g.Phase != fsm.GroupPromoting
			})
			var lost, total int
			eventually(t, "the primary can be read", func() (err error) { lost, total, err = c.lost(c.primary()); return err })
			if t.Logf("lost %d of %d acknowledged commits", lost, total); lost == 0 {
				t.Fail()
			}
		})
	}
	// whileFencing changes the fence reports.
	whileFencing := func(c *cluster, change func(*host, *fsm.DatabaseGroup, *failover.Report)) {
		c.locked(func() {
			c.observe = func(h *host, g *fsm.DatabaseGroup, r *failover.Report) {
				if g.Phase == fsm.GroupFencing && r.Epoch == g.Epoch && r.Fenced {
					change(h, g, r)
				}
			}
		})
	}
	forge := func(c *cluster, h *host, r failover.Report) {
		g := c.group()
		r.Member, r.Epoch, r.Fenced = g.MemberOn(h.name).Name, g.Epoch, true
		c.monitor.Observe(g, h.name, r, time.Now())
	}
	weaken("asynchronous commits", func(c *cluster, p, a, b *host) {
		c.writerSQL.Store(new("set synchronous_commit = local; "))
		c.silence(p, true)
		c.cut(p, a, b)
		c.writeSome()
	})
	// One standby's position is read without fencing it, so it goes on acknowledging for the old primary.
	weaken("no fencing", func(c *cluster, p, a, b *host) {
		c.silence(p, true)
		c.silence(b, true)
		unfenced, err := b.report()
		must(c.t, err)
		c.writeSome()
		whileFencing(c, func(*host, *fsm.DatabaseGroup, *failover.Report) { forge(c, b, unfenced) })
		c.log.Must(c.t, fsm.DatabaseFence{Group: c.group().Ref()})
		c.await("a member is chosen", func(g *fsm.DatabaseGroup) bool { return g.Phase != fsm.GroupFencing })
		before := c.next.Load()
		c.await("the old primary writes on", func(*fsm.DatabaseGroup) bool { return c.next.Load() > before+5 })
	})
	weaken("promotion with one report", func(c *cluster, p, a, b *host) {
		c.lag(p, a)
		c.kill(p)
		c.kill(b)
		whileFencing(c, func(_ *host, g *fsm.DatabaseGroup, r *failover.Report) {
			forge(c, b, failover.Report{Group: g.ID, Position: g.MemberOn(b.name).Position})
		})
		c.log.Must(c.t, fsm.DatabaseFence{Group: c.group().Ref()})
	})
	weaken("comparing received positions", func(c *cluster, p, a, b *host) {
		whileFencing(c, func(h *host, g *fsm.DatabaseGroup, r *failover.Report) {
			v, err := h.try(context.Background(), "select coalesce(pg_last_wal_receive_lsn(), '0/0') - '0/0'")
			if r.Fenced = err == nil; r.Fenced {
				_, _ = fmt.Sscan(v[0], &r.Position.LSN)
				r.Position.LSN = max(r.Position.LSN, g.MemberOn(h.name).Position.LSN)
			}
		})
		c.writeSome()
		c.lag(p, a)
		c.kill(p)
		c.kill(b)
		c.start(b)
	})
	weaken("ignoring timelines", func(c *cluster, p, a, b *host) {
		whileFencing(c, func(_ *host, g *fsm.DatabaseGroup, r *failover.Report) { r.Position.Timeline = g.Epoch - 1 })
		epoch := c.returnWithStaleTail(c.group().Epoch, p, a, b)
		c.await("the next epoch begins", func(g *fsm.DatabaseGroup) bool { return g.Epoch > epoch })
	})
}
