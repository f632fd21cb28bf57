package cluster

import (
	"context"
	"slices"
	"time"
)

// LeaderID returns the ID of the leader that this node knows, or "".
func (c *Cluster) LeaderID() string {
	id, _, _ := c.Leader()
	return id
}

// Voters returns the IDs of the voting members.
func (c *Cluster) Voters() []string { return c.memberIDs(true) }

// NonVoters returns the IDs of the members that do not vote.
func (c *Cluster) NonVoters() []string { return c.memberIDs(false) }

func (c *Cluster) memberIDs(voter bool) (ids []string) {
	for _, m := range c.Members() {
		if m.Voter == voter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Silence returns the time since this leader's last contact with each member.
func (c *Cluster) Silence() map[string]time.Duration {
	health := c.PeerHealth()
	out := map[string]time.Duration{}
	for _, m := range c.Members() {
		out[m.ID] = health[m.ID]
	}
	return out
}

// FindLeader returns the ID of another node that leads and can write, or "". It asks likely, which may be empty, then the Contacts,
// and then the leaders that those name.
func (c *Cluster) FindLeader(ctx context.Context, likely string) string {
	asked, named := map[string]bool{c.cfg.NodeID: true}, map[string]bool{likely: true}
	for _, contacts := range [][]Member{nil, c.Contacts(), nil} {
		for _, m := range contacts {
			named[m.ID] = true
		}
		for id, s := range c.Statuses(ctx, slices.DeleteFunc(c.Members(), func(m Member) bool { return asked[m.ID] || !named[m.ID] })) {
			if asked[id] = true; s == nil {
				continue
			}
			if s.Leader == id && !s.Stalled {
				return id
			}
			named[s.Leader] = true
		}
	}
	return ""
}
