package cluster

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// dialInterval is the time between two attempts to reach non-voters. A new leader that connected to all of them at once
// could be too busy with the handshakes to keep its quorum.
const dialInterval = 3 * time.Millisecond

// restPerMember times the number of non-voters is the least time between two batches of entries to one of them, so that the leader sends
// 300 batches a second in total. maxRest keeps a non-voter current enough for its reads.
const (
	restPerMember = time.Second / 300
	maxRest       = 400 * time.Millisecond
)

// quickRetries is how many failed heartbeats are retried without waiting for a round, if the member has responded in this term. It
// may only be restarting.
const quickRetries = 16

// pacer delays a leader's requests to the non-voters of a large group.
type pacer struct {
	ended <-chan struct{} // closed when the cluster stops
	dial  chan struct{}   // held for dialInterval before an attempt to reach a member

	mu       sync.Mutex
	paced    map[raft.ServerID]bool
	exempted raft.ServerID // not paced, because its membership is being changed
	slow     bool          // heartbeats wait for the next round
	contacts map[raft.ServerID]*contact
	round    chan struct{} // closed when the next heartbeats are due
	sent     time.Time     // when the last ones were
}

// contact is the result of the heartbeats to a member in one term.
type contact struct {
	term    uint64
	retries int           // how many more failed heartbeats are retried at once
	up      bool          // the last heartbeat succeeded
	reached chan struct{} // closed while up
}

func newPacer(ended <-chan struct{}) *pacer {
	return &pacer{ended: ended, dial: make(chan struct{}, 1), contacts: map[raft.ServerID]*contact{}, round: make(chan struct{})}
}

// tick sets the paced members, and starts a round if one is due. A change starts one too, because a promoted member must
// not wait.
func (p *pacer) tick(paced map[raft.ServerID]bool, slow bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slow = slow; time.Since(p.sent) >= nonVoterHeartbeat || !maps.Equal(paced, p.paced) {
		p.paced = paced
		p.startRound()
	}
}

// startRound lets the waiting requests go. The caller holds mu.
func (p *pacer) startRound() {
	close(p.round)
	p.round, p.sent = make(chan struct{}), time.Now()
}

// exempt stops pacing one member, or none if id is "". It reports whether the member was paced.
func (p *pacer) exempt(id raft.ServerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.exempted = id
	p.startRound()
	return p.paced[id]
}

// contactOf returns a member's record for the term, or for a later one if there is one. The caller holds mu.
func (p *pacer) contactOf(id raft.ServerID, term uint64) *contact {
	if c := p.contacts[id]; c == nil || c.term < term {
		p.contacts[id] = &contact{term: term, retries: 2, reached: make(chan struct{})}
	}
	return p.contacts[id]
}

// look returns what a request to the member depends on.
func (p *pacer) look(id raft.ServerID, term uint64) (c contact, paced, slow bool, round <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return *p.contactOf(id, term), p.paced[id] && id != p.exempted, p.slow, p.round
}

// beforeHeartbeat blocks until a heartbeat may be sent, and reports whether it waited for a round. The first of a term does not.
func (p *pacer) beforeHeartbeat(id raft.ServerID, term uint64) (waited bool) {
	c, paced, slow, round := p.look(id, term)
	if !paced {
		return false
	}
	if waited = slow && (c.up || c.retries <= 0); waited {
		select {
		case <-round:
		case <-p.ended:
		case <-time.After(2 * nonVoterHeartbeat): // no tick comes while Raft's main loop waits for the disk
		}
	}
	if c.up {
		return waited
	}
	select {
	case p.dial <- struct{}{}:
		time.Sleep(dialInterval)
		<-p.dial
	case <-p.ended:
	}
	return waited
}

var errTermEnded = errors.New("a later term has begun")

// beforeEntries blocks until the member responds to heartbeats, but at most for retryWindow.
func (p *pacer) beforeEntries(id raft.ServerID, term uint64) error {
	for began := time.Now(); time.Since(began) < retryWindow; {
		c, paced, _, round := p.look(id, term)
		switch {
		case paced && c.term != term:
			return errTermEnded
		case !paced || c.up:
			return nil
		}
		select {
		case <-c.reached:
		case <-round:
		case <-p.ended:
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

// afterEntries blocks after a member has stored entries, so that Raft's next request has all that arrive meanwhile. A member that
// is catching up does not rest.
func (p *pacer) afterEntries(id raft.ServerID, term uint64, entries int) {
	if entries == 0 || entries >= maxAppendEntries {
		return
	}
	p.mu.Lock()
	end := time.Now().Add(min(time.Duration(len(p.paced))*restPerMember, maxRest))
	p.mu.Unlock()
	for time.Now().Before(end) {
		_, paced, _, round := p.look(id, term)
		if !paced {
			return
		}
		select {
		case <-time.After(time.Until(end)):
		case <-round:
		case <-p.ended:
			return
		}
	}
}

// record records the result of a heartbeat.
func (p *pacer) record(id raft.ServerID, term uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.contactOf(id, term)
	switch {
	case c.term != term:
		return
	case ok && !c.up:
		close(c.reached)
	case !ok && c.up:
		c.reached = make(chan struct{})
	}
	if c.up, c.retries = ok, c.retries-1; ok {
		c.retries = quickRetries
	}
}
