package cluster

import (
	"context"
	"slices"
	"time"
)

// initialPollDelay is the delay before retrying a member that did not respond. It doubles up to maxPollDelay.
const (
	initialPollDelay = 50 * time.Millisecond
	maxPollDelay     = 10 * time.Second
)

// waitLogInterval is how often a node whose log was moved or copied logs which members it is waiting for.
const waitLogInterval = time.Minute

// runVoteGuard asks the other members at startup for the last log position that they observed for this node, and allows
// voting once they have responded. It does not wait for unreachable members: when all nodes start at once, the election
// must not be delayed, and an election takes longer than these requests anyway. A late response still counts, and
// restricts voting again if necessary.
//
// If the log file is not the same file as in the last run (resync.go), it may be an older copy or may just have been
// moved. The node then waits indefinitely for responses from a quorum of other voters, because every entry that this
// node may have helped to commit is on at least one of them. The voters also report where their own logs end.
func (c *Cluster) runVoteGuard() {
	ctx := c.life.ctx
	c.loadVoteGuard()
	defer func() {
		if err := c.voteGuard.peerProgress.close(); err != nil {
			c.log.Debug("failed to save the other nodes' Raft log positions", "err", err)
		}
	}()
	p := poll{cluster: c, replies: make(chan pollReply), strict: c.store.files.mayBeStale(), queried: map[string]bool{}, responded: map[string]bool{}, silent: map[string]bool{}}
	if !p.strict {
		c.awaitVoteNeeded(ctx)
	}
	p.query()
	var limit <-chan time.Time // no timeout if the log was moved
	if p.strict {
		c.log.Warn("the Raft log was moved or copied since the last run; this node will not vote until its peers confirm that the log is current",
			"path", c.store.path, "waits_for", p.missing())
	} else {
		// A node that started at the same time cannot start an election before this timeout.
		limit = time.After(c.timing().Heartbeat)
	}
	told := time.Now()
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	for {
		switch {
		case c.voteGuard.isOpen():
		case p.hasQuorum():
			c.allowVoting()
		case p.strict:
			c.voteGuard.waitFor(p.missing())
		}
		select {
		case w := <-p.replies:
			p.take(w)
		case <-limit:
			c.allowVoting()
		case <-tick.C:
			c.checkCaughtUp()
			if !p.strict || c.voteGuard.isOpen() {
				continue
			}
			p.query() // the membership may have changed
			if time.Since(told) >= waitLogInterval {
				told = time.Now()
				c.log.Warn("this node cannot vote yet: its Raft log was moved or copied, and other nodes must verify it first",
					"waits_for", p.missing(), "to_go_on_without", c.store.files.path(trustFile))
			}
		case <-ctx.Done():
			return
		}
	}
}

// awaitVoteNeeded returns at once on a voter. On a non-voter of a large group it returns when the node is promoted or asked for
// its vote, so that a restart of all nodes does not flood the voters with requests. Meanwhile it asks only the leader, which may be
// the one node that knows that this node's data is from before its promotion.
func (c *Cluster) awaitVoteNeeded(ctx context.Context) {
	for answered := false; ctx.Err() == nil && c.isSpare() && !c.voteGuard.wanted.Load(); {
		leader, _, changed := c.view.current()
		if !answered && leader.ID != "" {
			said, err := c.requestProgress(ctx, leader)
			if answered = err == nil; answered {
				c.compareProgress(said, false)
			}
		}
		select {
		case <-changed:
		case <-c.voteGuard.wake:
		case <-time.After(saveInterval):
		case <-ctx.Done():
		}
		c.checkCaughtUp()
	}
}

// poll tracks the progress requests to the other members and their responses.
type poll struct {
	cluster                    *Cluster
	replies                    chan pollReply
	strict                     bool // the log was moved, so a quorum must respond
	queried, responded, silent map[string]bool
	others                     []Member
	needed                     int
}

// query sends a request to each member that has not been asked yet.
func (p *poll) query() {
	p.others, p.needed = p.cluster.pollTargets()
	for _, m := range p.others {
		if !p.queried[m.ID] {
			p.queried[m.ID] = true
			p.cluster.life.done.Go(func() { p.cluster.pollMember(p.cluster.life.ctx, m, p.replies) })
		}
	}
}

func (p *poll) take(w pollReply) {
	if w.report == nil {
		p.silent[w.from] = true
		return
	}
	delete(p.silent, w.from)
	p.responded[w.from] = true
	p.cluster.compareProgress(*w.report, p.strict)
}

// missing returns the members that have not responded.
func (p *poll) missing() (ids []string) {
	for _, m := range p.others {
		if !p.responded[m.ID] {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// hasQuorum reports whether enough members have responded for the node to vote.
func (p *poll) hasQuorum() bool {
	missing := p.missing()
	if len(p.others)-len(missing) >= p.needed {
		return true
	}
	return !p.strict && !slices.ContainsFunc(missing, func(id string) bool { return !p.silent[id] })
}

// loadVoteGuard loads the peer progress and the resync marker saved by the previous run.
func (c *Cluster) loadVoteGuard() {
	files := c.store.files
	if files == nil {
		return
	}
	if err := c.voteGuard.peerProgress.open(files.dir); err != nil {
		c.log.Warn("cannot load the saved Raft log positions of the other nodes", "err", err)
	}
	if files.resync != nil && !files.trust {
		c.voteGuard.mu.Lock()
		c.voteGuard.lostEnd = files.resync.Had
		c.voteGuard.mu.Unlock()
	}
}

// pollTargets returns the members to ask and how many must respond. Normally those are the voters, and a few non-voters,
// which have seen this node's log if it led. If the log was moved, enough other voters to form a quorum must respond.
func (c *Cluster) pollTargets() (others []Member, needed int) {
	if c.store.files.trusted() {
		return nil, 0
	}
	strict, voters := c.store.files.mayBeStale(), 0
	nonVoters := 0
	for _, m := range c.Members() {
		if m.Voter {
			voters++
		} else {
			nonVoters++
		}
		if m.ID != c.cfg.NodeID && (m.Voter || !strict && nonVoters <= maxVoters) {
			others = append(others, m)
		}
	}
	if strict {
		return others, min(len(others), voters/2+1)
	}
	return others, len(others)
}

// pollReply is a member's response. The report is nil if the member did not respond.
type pollReply struct {
	from   string
	report *progressReport
}

// pollMember asks a member until it responds or leaves the cluster. It sends a reply on the channel after the first
// failed attempt, and when the member responds.
func (c *Cluster) pollMember(ctx context.Context, m Member, replies chan<- pollReply) {
	stays := func(other Member) bool { return other.ID == m.ID }
	for pause := initialPollDelay; ctx.Err() == nil && slices.ContainsFunc(c.Members(), stays); pause = min(2*pause, maxPollDelay) {
		w := pollReply{from: m.ID}
		said, err := c.requestProgress(ctx, m)
		if err == nil {
			w.report = &said
		}
		if err == nil || pause == initialPollDelay {
			select {
			case replies <- w:
			case <-ctx.Done():
			}
		}
		if err == nil {
			return
		}
		c.pause(ctx, nil, pause)
	}
}

// compareProgress compares a member's report with this node's log and vote, and restricts voting if the node has lost
// either.
func (c *Cluster) compareProgress(said progressReport, strict bool) {
	was, term := said.Seen.Last, said.Seen.Voted
	// If the log may be an old copy, this node may have cast a vote that only an unreachable candidate saw. Assume the
	// worst: that this node voted in the member's current term and had all of the member's entries.
	if strict {
		was, term = later(was, said.Last), max(term, said.Term)
	}
	voted, err := c.store.GetUint64([]byte("LastVoteTerm"))
	have := c.reach()
	b := &c.voteGuard
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil && term > voted {
		b.voted = max(b.voted, term)
	}
	if !have.before(was) || !b.lostEnd.before(was) {
		return
	}
	b.lostEnd = was
	told := "this node's Raft log file was copied or moved from another location and may be missing entries; the node votes only for up-to-date candidates until it catches up"
	if have.before(said.Seen.Last) {
		told = "this node has lost Raft log entries, possibly because its data was restored from an old copy; it votes only for up-to-date candidates until it catches up"
	}
	c.log.Warn(told, "path", c.store.path, "ends_at", have.Index, "until", was.Index, "term", was.Term)
}

// checkCaughtUp saves the peer progress, and lifts the voting restriction once this node has caught up.
func (c *Cluster) checkCaughtUp() {
	if err := c.voteGuard.peerProgress.save(); err != nil {
		c.log.Debug("failed to save the other nodes' Raft log positions", "err", err)
	}
	lacks := c.voteGuard.missing()
	if lacks == (logPos{}) || c.reach().before(lacks) {
		return
	}
	if err := c.store.files.finishResync(); err != nil {
		c.log.Warn("cannot remove the file that marks the Raft log as being resynchronized", "path", c.store.path, "err", err)
	}
	c.voteGuard.mu.Lock()
	c.voteGuard.lostEnd = logPos{}
	c.voteGuard.mu.Unlock()
	c.log.Info("this node has caught up and votes normally again", "index", lacks.Index)
}

func (c *Cluster) allowVoting() {
	c.voteGuard.mu.Lock()
	c.voteGuard.open, c.voteGuard.waits = true, nil
	c.voteGuard.mu.Unlock()
	if err := c.store.files.settled(); err != nil {
		c.log.Warn("cannot save the Raft log's inode number (used to detect a moved or copied log)", "path", c.store.path, "err", err)
	}
}

func (b *voteGuard) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open
}

func (b *voteGuard) waitFor(ids []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waits = ids
}

func (b *voteGuard) missing() logPos {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lostEnd
}
