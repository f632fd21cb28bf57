package notify

import (
	"cmp"
	"context"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

const (
	gather      = 5 * time.Second  // after the first notice, for others that come with it
	distance    = 30 * time.Second // between two messages to a channel
	firstRetry  = 10 * time.Second
	longestWait = 30 * time.Minute // between two tries
	mostReport  = 10 * time.Second // between two tries to report
)

// Lead delivers what waits for channels while this node leads in the term. A channel that is slow, or fails, holds up no other. When nothing
// waits it does nothing until the state changes.
func (n *Notifier) Lead(ctx context.Context, term uint64) {
	l := &leading{Notifier: n, term: term, turns: map[string]*turn{}, done: make(chan *turn)}
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		changed := n.cfg.Changed()
		ready, next := l.ready(n.cfg.State())
		for _, t := range ready {
			t.busy = true
			wg.Go(func() {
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

// wait returns when there may be something to do.
func (l *leading) wait(ctx context.Context, changed <-chan struct{}, next time.Time) {
	var due <-chan time.Time // never, when nothing waits for its time
	if !next.IsZero() {
		timer := time.NewTimer(time.Until(next))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-changed:
	case <-due:
	case t := <-l.done:
		t.busy, t.at = false, time.Now().Add(firstRetry) // unless the report says otherwise
	case <-ctx.Done():
	}
}

// leading is the work of one term.
type leading struct {
	*Notifier
	term  uint64
	turns map[string]*turn // by channel, of those that something waits for
	done  chan *turn       // those that have ended
}

// turn is a channel's next message.
type turn struct {
	channel *fsm.Channel
	notices []*fsm.Notice // what was tried: it is sent again as it was, so that the receiver can tell
	busy    bool
	after   moment
	at      time.Time
}

// moment is what a turn's time was reckoned from.
type moment struct {
	created             uint64
	first, last, failed fsm.Time
}

// ready gives the channels whose turn it is, and when the next one's comes; the zero time when nothing else waits.
func (l *leading) ready(state *fsm.State) (ready []*turn, next time.Time) {
	waiting := map[string]bool{}
	for c := range state.Channels() {
		t := l.turns[c.Name]
		if t != nil && t.busy {
			waiting[c.Name] = true
			continue
		}
		first := oldest(state, c.Name)
		if first == nil {
			continue
		}
		waiting[c.Name] = true
		after := moment{c.CreateIndex, first.At, c.Delivery.LastAt, c.Delivery.RetryAt}
		if t == nil || t.after.created != after.created {
			t = &turn{}
			l.turns[c.Name] = t
		}
		if t.after != after {
			t.after, t.at = after, time.Now().Add(after.wait(fsm.Now(), cmp.Or(l.cfg.Distance, distance)))
		}
		t.channel = c
		switch {
		case !t.at.After(time.Now()):
			ready = append(ready, t)
		case next.IsZero() || t.at.Before(next):
			next = t.at
		}
	}
	for name := range l.turns {
		if !waiting[name] {
			delete(l.turns, name)
		}
	}
	return ready, next
}

func oldest(state *fsm.State, channel string) *fsm.Notice {
	for n := range state.Notices(channel) {
		return n
	}
	return nil
}

// wait is for how long the message has to wait. The times are of other nodes' clocks too, so none counts for longer than it could on one.
func (m moment) wait(now fsm.Time, distance time.Duration) time.Duration {
	within := func(until fsm.Time, most time.Duration) time.Duration {
		return min(max(time.Duration(until-now)*time.Millisecond, 0), most)
	}
	return max(within(m.first+fsm.Time(gather.Milliseconds()), gather), within(m.last+fsm.Time(distance.Milliseconds()), distance), within(m.failed, longestWait))
}

// run sends one message and reports how that went. Between the two a leader may end: the next one sends it again.
func (t *turn) run(ctx context.Context, l *leading) {
	state := l.cfg.State()
	if t.notices == nil {
		t.notices = take(state, t.channel)
	}
	if len(t.notices) == 0 {
		return // another leader has delivered it
	}
	err := fault.Point("notify.send.before")
	if err == nil {
		err = l.send(ctx, t.channel, compose(state, t.channel, t.notices))
	}
	if ctx.Err() != nil || fault.Point("notify.send.after") != nil {
		return
	}
	report := fsm.ChannelReport{Name: t.channel.Name, UpTo: t.notices[len(t.notices)-1].ID}
	if err != nil {
		pause := backoff.Doubled(firstRetry, t.channel.Delivery.Failures+1, longestWait)
		report = fsm.ChannelReport{Name: t.channel.Name, Error: errs.Line(err.Error()), RetryAt: fsm.Now() + fsm.Time(pause.Milliseconds())}
		l.cfg.Logger.Warn("a message was not delivered", "channel", t.channel.Name, "term", l.term, "error", err, "retry_in", pause)
	} else {
		t.notices = nil
	}
	l.report(ctx, report)
}

// report commits how a message went. It does not give up while this node leads: what was delivered and not reported is sent again.
func (l *leading) report(ctx context.Context, r fsm.ChannelReport) {
	cmd := fsm.NewCommand(r, fsm.NodeActor(l.cfg.Node))
	cmd.Term = l.term
	for try := 1; ctx.Err() == nil; try++ {
		_, err := l.cfg.Propose(ctx, cmd)
		if err == nil || !errs.Transient(err) {
			return // the channel is gone, or this leader is
		}
		_ = backoff.For(ctx, backoff.Doubled(firstRetry/100, try, mostReport)) // the loop looks at the context
	}
}
