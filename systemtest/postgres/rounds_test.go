//go:build linux

package postgres

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// round is one sequence of faults. It begins with a settled group whose primary is p.
type round struct {
	name string
	run  func(c *cluster, epoch uint32, p, a, b *host)
}

var (
	powerOff = round{"power-off", func(c *cluster, epoch uint32, p, a, b *host) {
		c.lag(p, a)
		c.cut(p, b)
		c.kill(p)
		began := time.Now()
		c.awaitFailover(epoch)
		c.t.Logf("writes resumed %.1f s after a power-off", time.Since(began).Seconds())
	}}
	partition = round{"partition", func(c *cluster, epoch uint32, p, a, b *host) {
		c.lag(p, a)
		c.silence(p, true)
		c.cut(p, b)
		p.writeUnreplicated()
		c.awaitFailover(epoch)
	}}
	crash = round{"crash", func(c *cluster, epoch uint32, p, _, _ *host) {
		p.signal(syscall.SIGKILL, []string{"config_file=", "walwriter"}[c.rand.IntN(2)])
		c.awaitFailover(epoch)
	}}
	switchover = round{"switchover", func(c *cluster, epoch uint32, _, a, _ *host) {
		g := c.group()
		c.log.Must(c.t, fsm.DatabaseSwitchover{Group: g.Ref(), To: g.MemberOn(a.name).Name, Reason: "test"})
		began := time.Now()
		c.awaitFailover(epoch)
		c.t.Logf("writes resumed %.1f s after a switchover began, on the requested member: %t", time.Since(began).Seconds(), c.primary() == a)
	}}
)

// lag makes a standby miss some commits.
func (c *cluster) lag(primary, standby *host) {
	c.cut(primary, standby)
	c.writeSome()
}

// endBackoff does at once what the leader does after the group has served for a while.
func (c *cluster) endBackoff() {
	_ = c.log.Try(fsm.DatabaseAdvance{Group: c.group().Ref(), From: fsm.GroupServing}) // refused if it is not serving
}

func (c *cluster) play(r round) {
	c.t.Helper()
	c.locked(func() { c.note("round: %s", r.name); c.newLeaders = c.rand.IntN(2) == 0 })
	c.endBackoff()
	began := time.Now()
	p, a, b := c.roles()
	r.run(c, c.group().Epoch, p, a, b)
	c.requireNoLoss()
	c.heal()
	c.settle()
	c.requireNoLoss()
	c.t.Logf("%s: %.1f s, now in epoch %d with %d members rebuilt", r.name, time.Since(began).Seconds(), c.group().Epoch, c.group().Named-3)
}

func TestSystemFailover(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	for _, r := range []round{switchover, powerOff, partition, crash} {
		c.primary().sql("checkpoint") // before version 16, a member cannot be rewound without one on its timeline
		c.play(r)
	}
	if logs := c.hosts[0].log() + c.hosts[1].log() + c.hosts[2].log(); c.group().Named > 3 || !strings.Contains(logs, "rewinding member") {
		t.Error("the members that diverged were not rewound")
	}
	for _, h := range c.hosts {
		h.checkPasswords()
		h.checkMemory()
		must(t, h.Do(h.command("health").Run))
	}
	_, standby, _ := c.roles()
	if _, err := connect(t.Context(), standby.Addr.String(), "app", password, ""); !isCode(err, "28000") {
		t.Errorf("a client of a standby: %v", err)
	}
	c.finish()
}
