//go:build linux && faults

package postgres

import (
	"syscall"
	"time"

	"kontiki/fsm"
)

var (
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
