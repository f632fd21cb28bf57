package notify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

const (
	groupWindow       = 5 * time.Second  // delay after the first notice, to batch related notices
	minSendInterval   = 30 * time.Second // minimum interval between messages to a channel
	initialRetryDelay = 10 * time.Second
	maxRetryDelay     = 30 * time.Minute // maximum delay between delivery attempts
	maxReport         = 10 * time.Second // maximum delay between attempts to commit a report
)

// Lead delivers queued notices while this node is the leader in the given term. A slow or failing channel does not
// block others. With nothing queued, it sleeps until the state changes.
func (n *Notifier) Lead(ctx context.Context, term uint64) {
	l := &leading{Notifier: n, term: term, batches: map[string]*batch{}, done: make(chan *batch)}
	defer l.wg.Wait()
	for ctx.Err() == nil {
		changed := n.cfg.Changed()
		ready, next := l.ready(n.cfg.State())
		for _, t := range ready {
			t.busy = true
			l.wg.Go(func() {
				t.run(ctx, l)
				select {
				case l.done <- t:
				case <-ctx.Done():
				}
			})
		}
		l.wait(ctx, changed, next)
	}
}

// wait blocks until the state changes, a message is due, a delivery finishes or ctx is done.
func (l *leading) wait(ctx context.Context, changed <-chan struct{}, next time.Time) {
	var due <-chan time.Time // nil if nothing is scheduled
	if !next.IsZero() {
		timer := time.NewTimer(time.Until(next))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-changed:
	case <-due:
	case t := <-l.done:
		t.busy, t.at = false, time.Now().Add(initialRetryDelay) // default retry time; the committed delivery report overrides it
	case <-ctx.Done():
	}
}

// leading holds the delivery state of one term.
type leading struct {
	*Notifier
	term    uint64
	batches map[string]*batch // keyed by channel name; only channels with queued notices
	done    chan *batch       // finished deliveries
	wg      sync.WaitGroup
}

// sendInterval returns the minimum interval between messages to a channel.
func (l *leading) sendInterval() time.Duration { return cmp.Or(l.cfg.Distance, minSendInterval) }

// batch is a channel's next message.
type batch struct {
	channel *fsm.Channel
	notices []*fsm.Notice // the batch being sent; retries send the same batch, so that receivers can deduplicate
	busy    bool
	after   scheduleInputs
	at      time.Time
}

// scheduleInputs holds the values from which a batch's send time was computed. The time is recomputed when they change.
type scheduleInputs struct {
	created             uint64
	first, last, failed fsm.Time
}

// ready returns the channels that are due, and the time at which the next channel is due. That time is zero if nothing
// else is queued.
func (l *leading) ready(state *fsm.State) (ready []*batch, next time.Time) {
	waiting := map[string]bool{}
	for c := range state.Channels() {
		t := l.batches[c.Name]
		if t != nil && t.busy {
			waiting[c.Name] = true
			continue
		}
		first := oldest(state, c.Name)
		if first == nil {
			continue
		}
		waiting[c.Name] = true
		after := scheduleInputs{c.CreateIndex, first.At, c.Delivery.LastAt, c.Delivery.RetryAt}
		if t == nil || t.after.created != after.created {
			t = &batch{}
			l.batches[c.Name] = t
		}
		if t.after != after {
			t.after, t.at = after, time.Now().Add(after.wait(fsm.Now(), l.sendInterval()))
		}
		t.channel = c
		switch {
		case !t.at.After(time.Now()):
			ready = append(ready, t)
		case next.IsZero() || t.at.Before(next):
			next = t.at
		}
	}
	maps.DeleteFunc(l.batches, func(name string, _ *batch) bool { return !waiting[name] })
	return ready, next
}

func oldest(state *fsm.State, channel string) *fsm.Notice {
	for n := range state.Notices(channel) {
		return n
	}
	return nil
}

// wait returns the delay before the message is sent. The timestamps may come from other nodes' clocks, so each delay is
// capped at its normal maximum.
func (m scheduleInputs) wait(now fsm.Time, distance time.Duration) time.Duration {
	within := func(until fsm.Time, most time.Duration) time.Duration {
		return min(max(time.Duration(until-now)*time.Millisecond, 0), most)
	}
	return max(within(m.first+fsm.Time(groupWindow.Milliseconds()), groupWindow), within(m.last+fsm.Time(distance.Milliseconds()), distance), within(m.failed, maxRetryDelay))
}

// run sends one message and commits the result. If leadership is lost in between, the next leader sends it again.
func (t *batch) run(ctx context.Context, l *leading) {
	state := l.cfg.State()
	if t.notices == nil {
		t.notices = take(state, t.channel)
	}
	if len(t.notices) == 0 {
		return // the queue is empty: another leader has already delivered the notices
	}
	m := compose(state, t.channel, t.notices)
	err := fault.Point("notify.send.before")
	if err == nil {
		err = l.send(ctx, t.channel, m)
	}
	if ctx.Err() != nil || fault.Point("notify.send.after") != nil {
		return
	}
	report := fsm.ChannelReport{Name: t.channel.Name, UpTo: t.notices[len(t.notices)-1].ID}
	var partial partialError
	if err == nil || errors.As(err, &partial) {
		t.notices = nil
		l.report(ctx, report)
	}
	if err == nil {
		return
	}
	if c := t.channel; len(partial.deferred) > 0 {
		l.wg.Go(func() { l.retryDeferred(ctx, c, m, partial.deferred) })
	}
	report = fsm.ChannelReport{Name: t.channel.Name, Error: errs.Line(err.Error())}
	// Schedule a retry only if nothing was delivered. After a partial delivery t.notices is nil: the error appears in
	// the channel's status, but the message is not queued again.
	var pause time.Duration
	if t.notices != nil {
		var requested delayedError
		errors.As(err, &requested)
		pause = max(requested.delay, backoff.Exponential(initialRetryDelay, t.channel.Delivery.Failures+1, maxRetryDelay))
		report.RetryAt = fsm.Now() + fsm.Time(pause.Milliseconds())
	}
	l.cfg.Logger.Warn("notification delivery failed", "channel", t.channel.Name, "term", l.term, "error", err, "retry_in", pause)
	l.report(ctx, report)
}

// report commits the result of a delivery. It retries while this node is the leader, because an unreported message is
// sent again.
func (l *leading) report(ctx context.Context, r fsm.ChannelReport) {
	cmd := fsm.NewCommand(r, fsm.NodeActor(l.cfg.Node))
	cmd.Term = l.term
	for try := 1; ctx.Err() == nil; try++ {
		_, err := l.cfg.Propose(ctx, cmd)
		if err == nil || !errs.Transient(err) {
			return // committed, or the channel was deleted, or leadership was lost
		}
		_ = backoff.For(ctx, backoff.Exponential(initialRetryDelay/100, try, maxReport)) // the loop checks ctx
	}
}
