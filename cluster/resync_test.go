package cluster

import (
	"fmt"
	"testing"

	"kontiki/internal/base/testtier"
)

// A node that resyncs from a snapshot remembers the entries that it acknowledged after the resync was ordered.
func TestResyncedLogHasAllEntries(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, false, nil)
	g.form(3)
	leader, follower := g.leader(), g.follower()
	g.must(follower.RequestResync())
	for i := range 20 { // the node is draining its traffic in the meantime
		g.propose(leader, fmt.Sprint(i))
	}
	g.until("the follower has them", func() bool { return follower.reach() == leader.reach() })
	had := follower.reach()
	for id := range g.nodes {
		g.kill(id)
	}
	again, err := g.tryOpen(follower.id, true)
	g.must(err)
	g.until("its ballot is open", again.voteGuard.isOpen)
	if lacks := again.voteGuard.missing(); lacks.before(had) {
		t.Errorf("it acknowledged entries up to %+v, and would vote for who has only %+v", had, lacks)
	}
	if no := again.Status().NoVote; no == nil || no.Ends != 0 || no.Went < had.Index {
		t.Errorf("it had entries up to %+v, and says %+v", had, no)
	}
}
