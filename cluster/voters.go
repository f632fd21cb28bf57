package cluster

import "time"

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
