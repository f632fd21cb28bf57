package consensus

import (
	"net/http"
	"testing"

	"kontiki/errs"
	"kontiki/systemtest/harness"
)

// The leader is partitioned from the other nodes, first in both directions and then only outbound. Clients and users
// can still reach all nodes. The others elect a leader and accept writes; the old leader rejects writes but serves
// users.
func TestSystemLeaderIsPartitioned(t *testing.T) {
	t.Parallel()
	harness.InNetwork(t, func(t *testing.T, n *harness.LAN) {
		b := harness.NewTestbed(t, harness.Options{Network: n})
		clients := harness.StartRegisterClients(t, b.Cluster, 6, n.Seed)
		for _, ways := range []func(leader, others []*harness.Node) []harness.Link{harness.LinksBetween, harness.LinksTo} {
			clients.AwaitResponses(t, 50)
			old := b.Leader(t)
			others := b.Others(old)
			cut := ways([]*harness.Node{old}, others)
			n.Cut(cut...)
			next := b.LeaderAmong(t, others)
			awaitNotFor(t, b.Cluster, old, "writes")
			a, err := b.RequestOnce(old, http.MethodPost, "/api/projects", "", `{"name":"late"}`)
			if err != nil || a.Code != errs.NoLeader {
				t.Errorf("node %s, which is cut off, answers a write with %d %s, %v", old.Name, a.Status, a.Code, err)
			}
			clients.AwaitResponses(t, 60)
			if _, lost := n.Counted(cut...); lost == 0 {
				t.Error("the wire has lost nothing")
			}
			n.Heal()
			t.Logf("from %s to %s", old.Name, next.Name)
			b.AwaitMembers(t)
		}
		clients.Check(t)
		b.Check(t)
	})
}
