//go:build faults

package systemtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// intent is a committed step or repair. It authorizes a node to change a deployment on its engine.
type intent struct {
	node, project, deployment string
	from, to                  time.Time // when it was open, in log time; to is zero if it is still open
	term                      uint64    // for steps only
}

// intents returns all deployment steps and repairs.
func (c *cluster) intents(t *testing.T) (out []intent) {
	t.Helper()
	all := c.client(t)
	ds, err := deployments(t, all)
	if err != nil {
		t.Fatal(err)
	}
	at := func(x fsm.Time) time.Time {
		if x == 0 {
			return time.Time{}
		}
		return time.UnixMilli(int64(x))
	}
	for id := range ds {
		d, err := all.Deployment(t.Context(), id) // with its steps
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range d.Steps {
			out = append(out, intent{s.Node, d.Project, d.ID, at(s.StartedAt), at(s.FinishedAt), s.Term})
		}
	}
	repairs, err := c.allRepairs(t)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range repairs {
		out = append(out, intent{r.Node, r.Project, r.Deployment, at(r.OrderedAt), at(r.FinishedAt), 0})
	}
	return out
}

// explains reports whether the intent allows a call at a node's engine. The log's times are whole milliseconds.
func (i intent) explains(node string, c dockertest.Call) bool {
	if i.node != node || c.At.Before(i.from) || !i.to.IsZero() && c.At.After(i.to.Add(time.Millisecond)) {
		return false
	}
	project, deployment := c.Labels["kontiki.project"], c.Labels["kontiki.deployment"]
	return c.Labels == nil && !strings.HasPrefix(c.Path, "/containers/") || project == i.project && (deployment == "" || deployment == i.deployment)
}

// explained fails the test for every engine call that no intent authorizes, and returns the number of calls.
func explained(t *testing.T, n *node, calls []dockertest.Call, all []intent) int {
	t.Helper()
	for _, c := range calls {
		if !slices.ContainsFunc(all, func(i intent) bool { return i.explains(n.name, c) }) {
			t.Errorf("nothing committed explains that node %s did %s %s at %s, to what has %v", n.name, c.Method, c.Path, c.At.Format(time.RFC3339Nano), c.Labels)
		}
	}
	return len(calls)
}

// A leader decides on a repair and is paused before committing it. A new leader makes the repair and redeploys. When
// the old leader resumes, its decision has no effect: every engine call belongs to a step or repair that was open for
// that node at the time, and each container is created once.
func TestPauseTheLeaderInMidPass(t *testing.T) {
	const point = "reconcile.commit.before"
	recorders := []*dockertest.Recorder{dockertest.Record(t, ""), dockertest.Record(t, ""), dockertest.Record(t, "")}
	o := options{settings: map[string]any{"node_away": "1s"}}
	for _, r := range recorders {
		o.engines = append(o.engines, r.Host)
	}
	o.env = func(n *node) []string { return n.faultEnv(t, map[string]string{point: "hold"}) }
	c := startCluster(t, 3, o)
	image := c.slowImage(t, "")
	spec := func(version string) api.Spec {
		return api.Spec{Replicas: everywhere(), Health: quick(), Env: map[string]string{"VERSION": version}}
	}
	first := c.ends(t, c.image(t, "shop", image, spec("one")), fsm.StatusActive)
	users := probe(t, c, "shop", 2, 20*time.Millisecond)
	users.allow("one")

	old := c.leader(t)
	victim, bystander := c.others(old)[0], c.others(old)[1]
	term := c.term(t, bystander)
	old.arm(t, point)
	dockertest.Kill(t, "", c.one(t, victim.engineHost, "kontiki.node="+victim.name, "kontiki.deployment="+first.ID))
	old.awaitFired(t, point) // it has decided on the repair
	old.pause(t)
	paused := time.Now()
	users.asks(3) // one node is paused and one has no container
	if before := c.placed(t, victim, first.ID); len(before) != 0 {
		t.Fatalf("the repair is committed, so the leader is not in the middle of its pass: %+v", before)
	}
	await(t, "another leader's repair", 30*time.Second, func() error {
		if found := c.placed(t, victim, first.ID); len(found) != 1 || found[0].State != fsm.StepDone {
			return fmt.Errorf("there is %+v", found)
		}
		return nil
	})
	users.also("two")
	second := c.ends(t, c.image(t, "shop", image, spec("two")), fsm.StatusActive)
	users.allow("two", "one") // the paused node still has "one"
	if now := c.term(t, bystander); now <= term {
		t.Errorf("the term is %d, was %d", now, term)
	}
	resumed := time.Now()
	old.touch(t, point, "release")
	old.resume(t)
	c.awaitMembers(t)
	c.gone(t, first.ID)
	c.serves(t, host("shop"), "/", "two")
	users.check(t)
	c.awaitEqual(t)

	if found := c.placed(t, victim, first.ID); len(found) != 1 {
		t.Errorf("what the paused leader had decided came to something: %+v", found)
	}
	all := c.intents(t)
	after := slices.DeleteFunc(slices.Clone(all), func(i intent) bool { return i.term != 0 && i.term <= term || i.term == 0 && i.from.Before(paused) })
	for i, n := range c.nodes {
		calls := recorders[i].Calls()
		late := slices.DeleteFunc(slices.Clone(calls), func(c dockertest.Call) bool { return !c.At.After(resumed) })
		t.Logf("node %s made %d calls that change something, %d of them after the pause, for none but the new leader", n.name, explained(t, n, calls, all), explained(t, n, late, after))
		if made := count(calls, n.name, first.ID); made != 1 {
			t.Errorf("node %s made %d containers of the first version", n.name, made)
		}
	}
	for _, s := range second.Steps {
		if s.Term <= term {
			t.Errorf("step %s on node %s is of term %d, which ended", s.Phase, s.Node, s.Term)
		}
	}
}

// count returns how many containers a node created for a deployment.
func count(calls []dockertest.Call, node, deployment string) (n int) {
	for _, c := range calls {
		if c.Path == "/containers/create" && c.Labels["kontiki.node"] == node && c.Labels["kontiki.deployment"] == deployment {
			n++
		}
	}
	return n
}

// placed returns the repairs that place a deployment on a node.
func (c *cluster) placed(t *testing.T, n *node, deployment string) (out []fsm.Repair) {
	t.Helper()
	found, err := c.client(t).Repairs(t.Context(), client.RepairFilter{Node: n.name, Kind: fsm.RepairPlace})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range found.Items {
		if r.Deployment == deployment {
			out = append(out, r)
		}
	}
	return out
}

func (c *cluster) term(t *testing.T, n *node) uint64 {
	t.Helper()
	s, err := c.client(t, n).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Term
}
