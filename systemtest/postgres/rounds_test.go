//go:build linux

package postgres

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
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
	// The leader still reaches the primary.
	isolation = round{"isolation", func(c *cluster, epoch uint32, p, a, b *host) {
		c.cut(p, a, b)
		c.awaitFailover(epoch)
	}}
	freeze = round{"freeze", func(c *cluster, epoch uint32, p, a, _ *host) {
		c.lag(p, a)
		p.signal(syscall.SIGSTOP, "")
		c.awaitFailover(epoch)
		c.reconnect()
		p.signal(syscall.SIGCONT, "")
	}}
	crash = round{"crash", func(c *cluster, epoch uint32, p, _, _ *host) {
		p.signal(syscall.SIGKILL, []string{"config_file=", "walwriter"}[c.rand.IntN(2)])
		c.awaitFailover(epoch)
	}}
	// The primary is healthy, and never learns that it has been replaced.
	falseAlarm = round{"false alarm", func(c *cluster, epoch uint32, p, _, _ *host) {
		c.silence(p, true)
		c.log.Must(c.t, fsm.DatabaseFence{Group: c.group().Ref(), Reason: "test"})
		c.awaitFailover(epoch)
		c.writeSome()
	}}
	// The only other member with the last commits restarts, and then understates what it has received.
	standbyRestart = round{"standby restart", func(c *cluster, epoch uint32, p, a, b *host) {
		c.lag(p, a)
		c.kill(p)
		c.kill(b)
		c.start(b)
		c.awaitFailover(epoch)
	}}
	twoDown = round{"two down", func(c *cluster, epoch uint32, p, a, b *host) {
		c.lag(p, a)
		c.kill(p)
		c.kill(b)
		c.await("the standby has long missed the primary", func(g *fsm.DatabaseGroup) bool {
			r, _ := a.report()
			return r.Silence > 4*time.Second || g.Epoch > epoch && g.Phase != fsm.GroupFencing
		})
		c.reconnect()
		c.start([]*host{p, b}[c.rand.IntN(2)])
		c.awaitFailover(epoch)
	}}
	standbysDown = round{"standbys down", func(c *cluster, _ uint32, _, a, b *host) {
		c.kill(a)
		c.kill(b)
		c.start(a)
		a.awaitReady()
		c.awaitWrites()
	}}
	allRestart = round{"all restart", func(c *cluster, epoch uint32, p, a, b *host) {
		c.lag(p, a)
		c.kill(p)
		c.kill(a)
		c.kill(b)
		c.heal()
		c.awaitFailover(epoch)
	}}
	staleTail = round{"stale tail", func(c *cluster, epoch uint32, p, a, b *host) {
		epoch = c.returnWithStaleTail(epoch, p, a, b)
		c.awaitFailover(epoch)
	}}
	// A promoted member dies before any other has its timeline.
	candidateDies = round{"candidate dies", func(c *cluster, epoch uint32, p, a, b *host) {
		c.cut(a, b)
		c.kill(p)
		c.await("a standby is promoted", func(g *fsm.DatabaseGroup) bool { return g.Epoch > epoch && g.Phase == fsm.GroupConfirming })
		epoch = c.group().Epoch
		c.kill(c.primary())
		c.reconnect()
		c.start(p)
		c.awaitFailover(epoch)
	}}
	switchover = round{"switchover", func(c *cluster, epoch uint32, _, a, _ *host) {
		g := c.group()
		c.log.Must(c.t, fsm.DatabaseSwitchover{Group: g.Ref(), To: g.MemberOn(a.name).Name, Reason: "test"})
		began := time.Now()
		c.awaitFailover(epoch)
		c.t.Logf("writes resumed %.1f s after a switchover began, on the requested member: %t", time.Since(began).Seconds(), c.primary() == a)
	}}
	replacement = round{"replacement", func(c *cluster, _ uint32, p, a, _ *host) {
		name := c.group().MemberOn([]*host{p, a}[c.rand.IntN(2)].name).Name
		c.locked(func() { c.replace = name })
		c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
	}}
)

// returnWithStaleTail lets the first primary return with more WAL, of an older timeline, as the second one dies. It
// returns the second one's epoch.
func (c *cluster) returnWithStaleTail(epoch uint32, p, a, b *host) uint32 {
	c.silence(p, true)
	c.cut(p, a, b)
	p.writeUnreplicated()
	c.kill(p)
	c.awaitFailover(epoch)
	c.writeSome()
	epoch = c.group().Epoch
	c.kill(c.primary())
	c.reconnect()
	c.silence(p, false)
	c.start(p)
	return epoch
}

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
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	for _, r := range []round{switchover, powerOff, partition, crash} {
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
