package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// The shop has a replicated database, whose members the real agents, reconciler and leader run. A user deploys, drains, updates and
// switches over, while nodes, their engines and the network fail. The database's volume must always have every acknowledged commit,
// and the group must be complete again in the end.
func TestSimulationOfReplication(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(defaultSeeds/10)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateReplication).Tally) })
		}
	})
	t.Log(total)
	for _, what := range []string{"commits", "database failovers", "switch over", "db update", "turn replication off or on", "members replaced"} {
		if len(all) >= 30 && total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

// replicationOperations returns the operations that must keep every commit.
func replicationOperations() []operation {
	return append(slices.DeleteFunc(slices.Clone(operations), func(op operation) bool {
		return !slices.Contains([]string{"deploy", "failing deploy", "preview", "cancel", "rollback", "variables", "restart", "stop and start", "snapshot",
			"drain", "delete a stale volume", "db update"}, op.name)
	}), operation{"switch over", 3, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		g := s.DatabaseGroup("shop", store)
		return g != nil && u.submit(fsm.DatabaseSwitchover{Group: g.Ref(), To: pick(u.rng, g.Members...).Name, Reason: "requested"})
	}}, operation{"turn replication off or on", 2, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		if storeOf(s).Replicated() {
			return u.rng.IntN(2) == 0 && u.setMode(fsm.PostgresArchived)
		}
		return u.setMode(fsm.PostgresReplicated)
	}})
}

func (u *user) setMode(mode fsm.PostgresMode) bool {
	return u.submit(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Service: store, Mode: mode, ClusterWide: true})
}

func simulateReplication(t *testing.T, seed uint64) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, clusterSize(seed, 3, 3))
		defer w.end()
		rng := rand.New(rand.NewPCG(seed, 11))
		w.formWithEngines(newShop(rng))
		w.startModels()
		defer w.stopModels()
		defer w.startPostgres()()
		all := w.newClients()
		user := &user{client: &client{clients: all, name: "user", rng: rand.New(rand.NewPCG(seed, 10))}, operations: replicationOperations()}
		operator := &client{clients: all, name: "operator", rng: rng}
		user.deployUntilLive("1")
		w.calm(true)
		for _, n := range w.nodes { // a node's own update is lost if it precedes its join
			if !w.latest().Node(n.id).HasDocker() {
				w.propose(fsm.NodeUpdate{ID: n.id, Version: "sim", Incarnation: n.id, Engine: fsm.EngineDocker})
			}
		}
		w.until(patience, "every node has its engine", func() string {
			for _, n := range w.nodes {
				if err := n.fsm.State().CheckReplicationNodes(nil); err != nil {
					return err.Error()
				}
			}
			return ""
		})
		user.addDatabase(w.latest().Project("shop"), fsm.EnginePostgres, true)
		w.until(patience, "the database is live", w.operating)
		if seed%2 == 0 { // otherwise, the faults begin while the members join
			w.awaitProtection()
		}
		w.calm(false)
		all.wg.Go(user.run)
		operator.disturb()
		all.finish()
		user.finishOperations()
		user.setMode(fsm.PostgresReplicated)
		w.awaitProtection()
		w.checkWrites(w.nodes[0].fsm.State(), all)
		w.tally.plus("commits", w.commits())
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

func (w *world) commits() int {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	return len(w.engines.postgres.db.Acknowledged())
}

// awaitProtection waits until the store has three eligible members, and acknowledges commits.
func (w *world) awaitProtection() {
	w.until(patience, "the database is protected and commits", func() string {
		before := w.commits()
		time.Sleep(time.Second)
		if g := w.latest().DatabaseGroup("shop", store); w.commits() > before && g != nil && g.Phase == fsm.GroupServing && g.Eligible() == fsm.DatabaseGroupSize {
			return w.operating()
		}
		w.engines.mu.Lock()
		defer w.engines.mu.Unlock()
		return w.engines.postgres.describe()
	})
}

// observeGroup records the changes of the store's group.
func (a *auditor) observeGroup(was, s *fsm.State) {
	old, g := was.DatabaseGroup("shop", store), s.DatabaseGroup("shop", store)
	if old == nil || g == nil || old.ID != g.ID || old.ModifyIndex == g.ModifyIndex {
		return
	}
	a.w.book.logStep("cluster: the database is %s in epoch %d (%s) with the primary %s of %v", g.Phase, g.Epoch, g.Reason, g.Primary, g.Members)
	if f := g.LastFailover; f.EndedAt != 0 && f != old.LastFailover {
		a.w.tally.count("database failovers")
	}
	if g.Named > old.Named && len(g.Members) == len(old.Members) {
		a.w.tally.count("members replaced")
	}
}

// leftGroup reports whether a container's volume is no longer that of a member.
func leftGroup(s *fsm.State, c *container) bool {
	g := s.GroupOf(c.d)
	return c.d.Replicated() && (g == nil || g.MemberOn(c.node) == nil || g.MemberOn(c.node).Generation != c.mounts[0].Generation)
}
