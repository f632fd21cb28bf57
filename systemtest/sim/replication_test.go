package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// The shop has a replicated database, whose members the real agents, reconciler and leader run. A user deploys, drains, updates,
// switches over and removes nodes, while nodes, their engines and the network fail. The database's volume must always have every
// acknowledged commit. In the end, every removal must finish, and the group must be complete on nodes that are not drained.
func TestSimulationOfReplication(t *testing.T) {
	testtier.Slow(t)
	total, all := newTally(), list(defaultSeeds/10)
	t.Run("seeds", func(t *testing.T) {
		for _, seed := range all {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { total.add(play(t, seed, simulateReplication).Tally) })
		}
	})
	t.Log(total)
	for _, what := range []string{"commits", "database failovers", "switch over", "db update", "turn replication off or on", "members replaced",
		"remove a node", "drains that stay", "drains before protection", "removals while stopped"} {
		if len(all) >= 30 && total.n[what] == 0 {
			t.Errorf("the simulation had no %q", what)
		}
	}
}

// replicationOperations returns the operations that must keep every commit.
func replicationOperations() []operation {
	return append(slices.DeleteFunc(slices.Clone(operations), func(op operation) bool {
		return !slices.Contains([]string{"deploy", "failing deploy", "preview", "cancel", "rollback", "variables", "restart", "stop and start", "snapshot",
			"drain", "delete a stale volume", "db update", "rotate passwords"}, op.name)
	}), operation{"switch over", 3, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		g := s.DatabaseGroup("shop", store)
		return g != nil && u.submit(fsm.DatabaseSwitchover{Group: g.Ref(), To: pick(u.rng, g.Members...).Name, Reason: "requested"})
	}}, operation{"turn replication off or on", 2, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		if storeOf(s).Replicated() {
			return u.rng.IntN(2) == 0 && u.setMode(fsm.PostgresArchived)
		}
		return u.setMode(fsm.PostgresReplicated)
	}}, operation{"drain a member", 2, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		nodes := removable(s)
		return spareNodes(s) > 0 && len(nodes) > 0 && u.submit(fsm.NodeDrain{ID: pick(u.rng, nodes...)})
	}}, operation{"remove a node", 6, func(u *user, s *fsm.State, _ *fsm.Project) bool {
		// A fault makes a leaving node leave at once, so each removal starts from a complete group.
		nodes := removable(s)
		return unfinished(s) == "" && incomplete(s, false) == "" && spareNodes(s) > 0 && len(nodes) > 0 && u.submit(fsm.NodeRemove{ID: pick(u.rng, nodes...)})
	}})
}

// removable returns the members' nodes that have no ordinary volume. It omits n1, whose state the checks read.
func removable(s *fsm.State) (nodes []string) {
	for n := range s.Nodes() {
		ordinary := slices.ContainsFunc(s.Project("shop").Volumes, func(r fsm.VolumeRecord) bool { return r.Node == n.ID && r.Name != storeVolume })
		if g := s.DatabaseGroup("shop", store); g != nil && g.MemberOn(n.ID) != nil && n.ID != "n1" && !ordinary {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// spareNodes returns how many more nodes take work than a group needs.
func spareNodes(s *fsm.State) int {
	return len(slices.DeleteFunc(slices.Collect(s.Nodes()), func(n *fsm.Node) bool { return !n.TakesWork() })) - fsm.DatabaseGroupSize
}

// incomplete describes a removal in progress, or why the store does not have three eligible members, or returns "". With undrained,
// members on drained nodes do not count.
func incomplete(s *fsm.State, undrained bool) string {
	for n := range s.Nodes() {
		if n.State == fsm.NodeLeaving {
			return n.ID + " is leaving"
		}
	}
	g := s.DatabaseGroup("shop", store)
	if g == nil || g.Phase != fsm.GroupServing || len(s.Copies(g)) < fsm.DatabaseGroupSize {
		return "the group is incomplete"
	}
	for _, m := range g.Members {
		if undrained && s.Node(m.Node).Drain != "" {
			return m.Node + " is drained"
		}
	}
	return ""
}

// stopRemovedNodes turns off each node that has left the cluster and removes all but its volumes, until the returned function is called.
func (w *world) stopRemovedNodes() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
			for _, n := range w.nodes {
				if !w.latest().Removed(n.id) {
					continue
				}
				n.removed.Store(true)
				n.kill()
				w.engines.mu.Lock()
				for _, c := range (nodeEngine{engines: w.engines, n: n}).local() {
					c.kill()
				}
				w.engines.containers = slices.DeleteFunc(w.engines.containers, func(c *container) bool { return c.node == n.id })
				w.engines.copies = slices.DeleteFunc(w.engines.copies, func(c *filesCopy) bool { return c.node == n.id })
				clear(n.machine.stages)
				w.engines.mu.Unlock()
			}
		}
	}()
	return cancel
}

// startStore starts the store if it is stopped. If only one member is eligible, it follows the hint of the start that fails.
func (u *user) startStore() {
	w := u.w
	w.until(10*ended, "every operation has ended", w.operating)
	w.until(patience, "every node is ready", func() string {
		for n := range w.latest().Nodes() {
			if n.State == fsm.NodeAway || n.State == fsm.NodeLost {
				return n.ID + " is " + string(n.State)
			}
		}
		return ""
	})
	s := w.latest()
	if g := s.GroupOf(storeOf(s)); g != nil && storeOf(s).Stopped {
		if b, err := s.PlanStoppedPromotion(g); err == nil {
			if b.Member != g.Primary {
				w.engines.postgres.acceptLoss(g.Member(b.Member))
			}
			u.submit(b)
		}
	}
	u.submit(fsm.ProjectStart{ID: fsm.NewID(), Project: "shop", Services: []string{store}})
	w.until(patience, "every operation has ended", w.operating)
}

// drainBeforeProtection drains the node of a new group's primary, and requires that the group completes elsewhere.
func (u *user) drainBeforeProtection() {
	for _, mode := range []fsm.PostgresMode{fsm.PostgresArchived, fsm.PostgresReplicated} {
		u.setMode(mode)
		u.w.until(patience, "the mode has changed", func() string { return unfinished(u.w.latest()) })
	}
	if g := u.w.latest().DatabaseGroup("shop", store); g != nil && u.submit(fsm.NodeDrain{ID: g.PrimaryNode()}) && !g.Synchronous {
		u.w.tally.count("drains before protection")
	}
	u.w.awaitProtection()
	u.undrain()
}

// removeWhileStopped removes the nodes of two members while the store is stopped. The second has to stay until it is replaced.
func (u *user) removeWhileStopped(nodes []string) {
	u.submit(fsm.ProjectStop{Project: "shop", Services: []string{store}})
	u.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, node := range nodes[:2] {
		u.submit(fsm.NodeRemove{ID: node})
		time.Sleep(20 * time.Second)
	}
	if u.w.latest().Removed(nodes[1]) {
		u.w.fatalf("%s has left with one of the last two copies", nodes[1])
	}
	u.startStore()
	u.w.awaitProtection()
	u.w.tally.count("removals while stopped")
}

func (u *user) setMode(mode fsm.PostgresMode) bool {
	return u.submit(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Service: store, Mode: mode, ClusterWide: true})
}

// withReplication runs a simulation whose shop has just got a replicated database.
func withReplication(t *testing.T, seed uint64, nodes int, simulate func(w *world, user *user, operator *client)) (p played) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, nodes)
		defer w.end()
		rng := rand.New(rand.NewPCG(seed, 11))
		w.formWithEngines(newShop(rng))
		w.startModels()
		defer w.stopModels()
		defer w.startPostgres()()
		defer w.stopRemovedNodes()()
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
		simulate(w, user, operator)
		w.checkWrites(w.nodes[0].fsm.State(), all)
		w.tally.plus("commits", w.commits())
		p = played{Tally: w.tally.n, Story: w.book.events()}
	})
	return p
}

func simulateReplication(t *testing.T, seed uint64) played {
	return withReplication(t, seed, clusterSize(seed, 3, 3+int(seed%3%2)), func(w *world, user *user, operator *client) {
		if seed%2 == 0 { // otherwise, the faults begin while the members join
			w.awaitProtection()
		}
		w.calm(false)
		user.wg.Go(user.run)
		operator.disturb()
		user.finish()
		w.calm(true)
		user.startStore()
		if s := w.latest(); storeOf(s).Replicated() && !storeOf(s).Stopped && spareNodes(s) >= 0 {
			if w.awaitProtection(); slices.ContainsFunc(slices.Collect(s.Nodes()), func(n *fsm.Node) bool { return n.Drain != "" }) {
				w.tally.count("drains that stay")
			}
		}
		user.finishOperations()
		user.setMode(fsm.PostgresReplicated)
		w.awaitProtection()
		if spareNodes(w.latest()) > 0 {
			user.drainBeforeProtection()
		}
		if s := w.latest(); spareNodes(s) >= 2 && len(removable(s)) >= 2 {
			user.removeWhileStopped(removable(s))
		}
	})
}

func (w *world) commits() int {
	w.engines.mu.Lock()
	defer w.engines.mu.Unlock()
	return len(w.engines.postgres.db.Acknowledged())
}

// awaitProtection waits until the store has three eligible members on nodes that are not drained, and acknowledges commits, and
// until every removal has ended.
func (w *world) awaitProtection() {
	w.until(patience, "the database is protected and commits", func() string {
		before := w.commits()
		time.Sleep(time.Second)
		what := incomplete(w.latest(), true)
		if what == "" && w.commits() > before {
			return w.operating()
		}
		return what + w.engines.describeDatabase() + unfinished(w.latest())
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
