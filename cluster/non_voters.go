package cluster

import (
	"context"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"kontiki/internal/base/feature"
)

// Once a cluster has all its voters, further nodes remain non-voters. They start no elections, so they need heartbeats only
// to know the leader, and for the leader to detect their failure. Raft has one interval for all followers, so the transport
// delays their heartbeats, and they use a longer timeout.
const (
	nonVoterHeartbeat = time.Second
	nonVoterTimeout   = 3 * nonVoterHeartbeat
)

// spareMembers returns the non-voters of a group that has more members than votes. In a smaller group, a non-voter is about
// to be promoted.
func spareMembers(group raft.Configuration) map[raft.ServerID]bool {
	if len(group.Servers) <= maxVoters {
		return nil
	}
	spare := make(map[raft.ServerID]bool, len(group.Servers))
	for _, s := range group.Servers {
		if s.Suffrage != raft.Voter {
			spare[s.ID] = true
		}
	}
	return spare
}

// isSpare reports whether this node is a non-voter of a large group, as far as it knows.
func (c *Cluster) isSpare() bool { return spareMembers(c.configuration())[raft.ServerID(c.cfg.NodeID)] }

// Contacts returns the other members that this node asks when it has no leader. A voter asks the voters. A non-voter of a large
// group asks two members at random, because the handshakes of all non-voters would keep the voters from their election.
func (c *Cluster) Contacts() []Member {
	members := c.Members()
	large := len(members) > maxVoters
	members = slices.DeleteFunc(members, func(m Member) bool { return m.ID == c.cfg.NodeID })
	if !large {
		return members
	}
	// The choice lasts for a while, so that its connections are reused.
	random := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(c.cfg.NodeID))), uint64(time.Now().Unix()/30)))
	random.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	if c.isSpare() {
		return members[:2]
	}
	extra := members[0] // in case the voters that this node knows are gone
	return slices.DeleteFunc(members, func(m Member) bool { return !m.Voter && m != extra })
}

// applySuffrage tells the pacer who the non-voters are, and gives this node their timeouts if it is one.
func (c *Cluster) applySuffrage() {
	members := spareMembers(c.configuration())
	// An earlier version would lose its leader between two slow heartbeats.
	c.transport.pacer.tick(members, c.cfg.Machine.Level().Has(feature.SlowHeartbeats))
	spare := members[raft.ServerID(c.cfg.NodeID)]
	c.tierState.mu.Lock()
	defer c.tierState.mu.Unlock()
	if spare != c.tierState.spare {
		c.tierState.spare = spare
		c.applyTiming()
	}
}

// unpace treats a non-voter like a voter until done is called, and waits briefly for its response to a heartbeat. The leader's lease may
// depend on a member as soon as its promotion is in the log, and a removed member must still receive the entry that removes it.
func (c *Cluster) unpace(ctx context.Context, id raft.ServerID) (done func()) {
	began := c.transport.acks.next()
	if c.transport.pacer.exempt(id) {
		pair := []raft.Server{{ID: raft.ServerID(c.cfg.NodeID)}, {ID: id}}
		for end := time.Now().Add(c.cfg.Timing.Try); ctx.Err() == nil && c.life.ctx.Err() == nil && time.Now().Before(end); {
			responded, acked := c.transport.acks.quorum(pair, pair[0].ID, c.raft.CurrentTerm(), began)
			if responded {
				break
			}
			c.pause(ctx, acked, retryIn)
		}
	}
	return func() { c.transport.pacer.exempt("") }
}
