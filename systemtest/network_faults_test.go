package systemtest

import (
	"net/http"
	"testing"

	"kontiki/errs"
)

// The leader is partitioned from the other nodes, first in both directions and then only outbound. Clients and users
// can still reach all nodes. The others elect a leader and accept writes; the old leader rejects writes but serves
// users.
func TestSystemLeaderIsPartitioned(t *testing.T) {
	t.Parallel()
	inNetwork(t, func(t *testing.T, n *lan) {
		b := newTestbed(t, options{network: n})
		clients := startRegisterClients(t, b.cluster, 6, n.seed)
		for _, ways := range []func(leader, others []*node) []way{between, to} {
			clients.awaitAnswers(t, 50)
			old := b.leader(t)
			others := b.others(old)
			cut := ways([]*node{old}, others)
			n.cut(cut...)
			next := b.leaderAmong(t, others)
			b.awaitNotFor(t, old, "writes")
			a, err := b.once(old, http.MethodPost, "/api/projects", "", `{"name":"late"}`)
			if err != nil || a.code != errs.NoLeader {
				t.Errorf("node %s, which is cut off, answers a write with %d %s, %v", old.name, a.status, a.code, err)
			}
			clients.awaitAnswers(t, 60)
			if _, lost := n.counted(cut...); lost == 0 {
				t.Error("the wire has lost nothing")
			}
			n.heal()
			t.Logf("from %s to %s", old.name, next.name)
			b.awaitMembers(t)
		}
		clients.check(t)
		b.check(t)
	})
}
