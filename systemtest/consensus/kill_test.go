package consensus

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// fastNodeAway holds settings that make the leader detect a missing node quickly.
var fastNodeAway = map[string]any{"node_away": "1s", "keep": 2}

// faultCase is a scenario with a fault at one point.
type faultCase struct {
	scenario
	point string
	late  bool
}

func (c faultCase) String() string {
	when := "back at once"
	if c.late {
		when = "back late"
	}
	return c.name + "/" + c.point + "/" + when
}

// shard returns which part of the cases this run tries: KONTIKI_SHARD=2/4 selects the second of every four.
func shard(t *testing.T) (index, count int64) {
	value := cmp.Or(os.Getenv("KONTIKI_SHARD"), "1/1")
	if _, err := fmt.Sscanf(value, "%d/%d", &index, &count); err != nil || index < 1 || index > count {
		t.Fatalf("KONTIKI_SHARD is %q, want a value such as 2/4", value)
	}
	return index - 1, count
}

// casesOf returns a scenario's cases: all of them in a full run, otherwise those in the sample.
func casesOf(t *testing.T, s scenario, sample []string) (cases []faultCase) {
	for _, point := range s.reaches(harness.AllPoints(t)) {
		if harness.FullRun() || slices.Contains(sample, point) {
			cases = append(cases, faultCase{scenario: s, point: point})
		}
		if harness.FullRun() && (s.late || s.whole && slices.Contains(s.sample, point) && s.survives(point)) {
			cases = append(cases, faultCase{scenario: s, point: point, late: true})
		}
	}
	return cases
}

// TestSystemKillAtEveryFaultPoint runs every scenario twice for each fault point it reaches: once killing the executor at the
// point, and once killing the leader while the executor is held there. Users send requests throughout, and the cluster
// must recover completely. Without KONTIKI_FAULTS=all only a sample runs, which does not kill the leader during
// container creation.
func TestSystemKillAtEveryFaultPoint(t *testing.T) {
	var tried, parts atomic.Int64
	_, shards := shard(t)
	t.Cleanup(func() {
		t.Logf("%d cases", tried.Load())
		if harness.FullRun() && parts.Load() == 4 && tried.Load()*shards < 210 {
			t.Errorf("only %d cases were tried", tried.Load())
		}
	})
	for _, who := range []struct {
		name   string
		action func(point string) string
		inject harness.Injector
		sample func(s scenario) []string
	}{
		{"executor", func(string) string { return "kill" }, harness.KillExecutor, func(s scenario) []string { return s.sample }},
		{"leader", harness.KillOrHold, harness.KillLeader, scenario.leaderSample},
	} {
		for _, kind := range testbedKinds {
			if kind.engines && who.name == "leader" && !harness.FullRun() {
				continue
			}
			t.Run(who.name+"/"+kind.name, func(t *testing.T) {
				t.Parallel()
				var timeouts []string
				if who.name == "executor" && !kind.engines && !harness.FullRun() { // reconcile points are armed on the current leader
					timeouts = harness.StableLeader
				}
				b := newTestbedOf(t, kind, who.action, timeouts...)
				for _, s := range kind.scenarios {
					tried.Add(tryAll(t, b, s, who.inject, who.sample(s)))
				}
				parts.Add(1)
			})
		}
	}
}

// tryAll runs the cases of a scenario and returns their number.
func tryAll(t *testing.T, b *harness.Testbed, s scenario, inject harness.Injector, sample []string) (tried int64) {
	t.Helper()
	if s.prepare != nil {
		s.prepare(t, b)
	}
	index, shards := shard(t)
	for i, c := range casesOf(t, s, sample) {
		// The offset spreads the first cases of the scenarios over the shards.
		if int64(i+len(s.name))%shards != index {
			continue
		}
		ok := t.Run(c.String(), func(t *testing.T) {
			tried++
			f := inject(t, b.Cluster, executorOf(t, b, s), c.point)
			f.Late, f.Via = c.late, f.Executor
			if s.another {
				f.Via = b.Nodes[0]
			}
			s.steps(t, b, f)
			b.Check(t)
		})
		if !ok {
			t.Fatalf("the cluster is not as it should be after %s: what comes after it was not tried", c)
		}
	}
	return tried
}

// executorOf returns the node that reaches the scenario's points: the builder, another node, or the node with the only
// replica. It ensures that this node is not the leader.
func executorOf(t *testing.T, b *harness.Testbed, s scenario) *harness.Node {
	t.Helper()
	builder := b.Nodes[0]
	if s.alone {
		b.Users.Rest(t) // the only replica may be on the leader, which is killed to force an election
		d, err := b.Client(t).Deployment(t.Context(), b.Active[b.Project])
		if err != nil {
			t.Fatal(err)
		}
		builder = b.Node(d.Instances[0].Node)
	}
	b.Depose(t, builder)
	if s.another {
		return b.Others(builder, b.Leader(t))[0]
	}
	return builder
}

// newKillableTestbed makes a testbed whose nodes can be killed at every fault point.
func newKillableTestbed(t *testing.T, timeouts ...string) *harness.Testbed {
	t.Helper()
	return newTestbedOf(t, testbedKinds[0], func(string) string { return "kill" }, timeouts...)
}

// The leader dies, and so does a voter while it stores its vote for the next one.
func TestSystemKillVoterDuringElection(t *testing.T) {
	t.Parallel()
	b := newKillableTestbed(t)
	b.Users.SetAttempts(3) // two of three are dead for a while
	for _, point := range []string{"cluster.term.before", "cluster.term.after"} {
		t.Run(point, func(t *testing.T) {
			voter := b.Nodes[0]
			b.Depose(t, voter)
			leader := b.Leader(t)
			f := harness.KillAt(t, voter, point)
			redeploy(t, b, harness.Fault{Executor: voter, Via: voter, Arm: f.Arm,
				Inject:  func() { leader.Kill(t); f.Inject() },
				Restart: func() { voter.Start(t); leader.Start(t) },
			})
			b.Check(t)
		})
	}
}

// The leader dies while it adds a new node. The next leader completes that.
func TestSystemKillLeaderDuringJoin(t *testing.T) {
	t.Parallel()
	b := newKillableTestbed(t, harness.StableLeader...) // the fault is armed on the current leader
	for i, point := range []string{"cluster.members.before", "cluster.members.after"} {
		t.Run(point, func(t *testing.T) {
			leader := b.Leader(t)
			name := fmt.Sprintf("n%d", 4+i)
			joiner := b.AddNode(t, filepath.Join(filepath.Dir(leader.Dir), name), name)
			b.Nodes = b.Nodes[:len(b.Nodes)-1] // it is counted when it has joined
			// The first joiner may be the leader in the second round.
			joiner.Env = append(joiner.FaultEnv(t, map[string]string{"cluster.members.after": "kill"}), harness.StableLeader...)
			leader.Arm(t, point)
			b.Join(t, joiner)
			joiner.AddForeignFiles(t, harness.MainProject)
			joiner.Start(t)
			leader.AwaitFired(t, point)
			leader.AwaitEnd(t, 10*time.Second)
			b.Nodes = append(b.Nodes, joiner)
			b.AwaitReady(t, joiner)
			leader.Start(t)
			b.Check(t)
		})
	}
}

// All nodes are killed during a deployment. The deployment resumes when they restart.
func TestSystemKillAllNodesAtOnce(t *testing.T) {
	t.Parallel()
	b := newKillableTestbed(t)
	for _, point := range []string{"agent.building.after", "agent.copying_files.before", "agent.health_check.before", "static.current.flip"} {
		t.Run(point, func(t *testing.T) {
			b.Users.Rest(t) // no node will be up to respond
			executor := b.Nodes[0]
			f := harness.KillAt(t, executor, point)
			version := b.Next()
			f.Arm()
			p := b.Deploy(t, b, executor, version, harness.Change{})
			f.Inject()
			for _, n := range b.Others(executor) {
				n.Kill(t)
			}
			for _, n := range b.Nodes {
				n.Start(t)
			}
			b.Expect(t, p.End(t), fsm.StatusActive)
			b.Version = version
			b.AwaitReady(t, b.Nodes...)
			b.AwaitEqual(t) // a node that is behind still serves the previous version
			b.Users.Allow(version)
			b.Check(t)
		})
	}
}
