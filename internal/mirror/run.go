package mirror

import (
	"context"
	"math/rand/v2"
	"time"

	"kontiki/errs"
)

// firstRest is the time between the first two tries; it doubles each time, up to the longest. When only a person can change
// what is wrong it is the longest at once.
const firstRest = 100 * time.Millisecond

// job is work for the goroutine of Run.
type job struct {
	anew  bool // write everything anew, whatever the mirror says of itself; else compare everything
	reply chan outcome
}

type outcome struct {
	rebuilt Rebuilt
	found   Verification
	err     error
}

// Run mirrors the state as the leader of the term until ctx ends. Whatever fails is tried again, with back-off.
func (m *Mirror) Run(ctx context.Context, term uint64) {
	m.begin(term)
	defer m.end()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.open, cancel)()
	m.pass = pass{}
	m.repeat(ctx, term)
}

func (m *Mirror) repeat(ctx context.Context, term uint64) {
	rest := firstRest
	var next *job
	for ctx.Err() == nil {
		began := time.Now()
		first := next
		next = nil // the session answers it, whatever comes
		err := m.session(ctx, term, first)
		if ctx.Err() != nil {
			break
		}
		if m.note(err) {
			m.cfg.Logger.Warn("the mirror is interrupted", "term", term, "error", err)
		}
		switch {
		case final(err):
			rest = m.cfg.Rest
		case time.Since(began) > m.cfg.Rest:
			rest = firstRest
		}
		next = m.rest(ctx, rest/2+rand.N(rest), err)
		rest = min(2*rest, m.cfg.Rest)
	}
	if next != nil {
		next.reply <- outcome{err: ended()}
	}
}

// rest waits. A job to compare is told why it cannot be done; one to write anew ends the wait, and is the next thing to do.
func (m *Mirror) rest(ctx context.Context, d time.Duration, because error) *job {
	timer := time.NewTimer(d)
	defer timer.Stop()
	changed := m.cfg.Source.Changed()
	for {
		select {
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return nil
		case j := <-m.jobs:
			if j.anew {
				return j
			}
			j.reply <- outcome{err: because}
		case <-changed:
			m.noticed()
			changed = nil
		}
	}
}

func ended() error {
	return errs.New(errs.NotLeader, "this node writes no mirror").WithHint("ask the leader, when it has a PostgreSQL database")
}

// ask hands a job to the goroutine of Run and waits for it.
func (m *Mirror) ask(ctx context.Context, anew bool) (outcome, error) {
	var over chan struct{}
	m.update(func(p *progress) { over = p.over })
	if over == nil {
		return outcome{}, ended()
	}
	j := &job{anew: anew, reply: make(chan outcome, 1)}
	select {
	case m.jobs <- j:
	case <-ctx.Done():
		return outcome{}, m.failure("wait for", ctx.Err())
	case <-over:
		return outcome{}, ended()
	}
	select {
	case o := <-j.reply:
		return o, o.err
	case <-ctx.Done():
		return outcome{}, m.failure("wait for", ctx.Err())
	}
}

// Verify compares everything in the mirror with the state now, and sets right what differs. It gives what it found. The
// error is of code NotLeader when Run is not running, Unavailable when the database does not answer.
func (m *Mirror) Verify(ctx context.Context) (Verification, error) {
	o, err := m.ask(ctx, false)
	return o.found, err
}

// Rebuilt is what Rebuild has written.
type Rebuilt struct {
	Applied uint64  `json:"applied_index"`
	Rows    int     `json:"rows"` // of what the state has; those that were right are not written again
	Took    float64 `json:"took"` // seconds
}

// Rebuild writes everything that the state has anew, in one transaction; rows of what the cluster has forgotten stay. It is
// also what brings a mirror back that is ahead of the cluster, because that was restored from an older backup. The errors
// are those of Verify, and of code ForeignMirror or SchemaMismatch for a database that must not be written to.
func (m *Mirror) Rebuild(ctx context.Context) (Rebuilt, error) {
	o, err := m.ask(ctx, true)
	return o.rebuilt, err
}
