//go:build faults

package consensus

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/systemtest/harness"
)

// intent is a committed step or repair. It authorizes a node to change a deployment on its engine.
type intent struct {
	node, project, deployment string
	from, to                  time.Time // when it was open, in log time; to is zero if it is still open
	term                      uint64    // for steps only
}

// intents returns all deployment steps and repairs.
func intents(t *testing.T, c *harness.Cluster) (out []intent) {
	t.Helper()
	all := c.Client(t)
	ds, err := harness.Deployments(t, all)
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
	repairs, err := c.AllRepairs(t)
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

// ownHelperImage returns the tag of the helper image of the binary under test.
func ownHelperImage(t *testing.T) string {
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return toolbox.Binary{Digest: fmt.Sprintf("%x", sha256.Sum256(content))}.Tag()
}

// explained fails the test for every engine call that no intent authorizes, and returns the number of calls.
func explained(t *testing.T, n *harness.Node, calls []dockertest.Call, all []intent) int {
	t.Helper()
	own, helperImage := ownHelperImage(t), false
	for _, c := range calls {
		// A starting node removes the helper images that other builds of Kontiki have left, each by its tag and then by its ID.
		helperImage = c.Method == http.MethodDelete && c.Path != "/images/"+own &&
			(strings.HasPrefix(c.Path, "/images/kontiki/server:") || helperImage && strings.HasPrefix(c.Path, "/images/sha256:"))
		if !helperImage && !slices.ContainsFunc(all, func(i intent) bool { return i.explains(n.Name, c) }) {
			t.Errorf("nothing committed explains that node %s did %s %s at %s, to what has %v", n.Name, c.Method, c.Path, c.At.Format(time.RFC3339Nano), c.Labels)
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
	o := harness.Options{Settings: map[string]any{"node_away": "1s"}}
	for _, r := range recorders {
		o.Engines = append(o.Engines, r.Host)
	}
	o.Env = func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "hold"}) }
	c := harness.StartCluster(t, 3, o)
	image := c.SlowImage(t, "")
	spec := func(version string) api.Spec {
		return api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}}
	}
	first := c.AwaitStatus(t, c.DeployImage(t, "shop", image, spec("one")), fsm.StatusActive)
	users := harness.Probe(t, c, "shop", 2, 20*time.Millisecond)
	users.Allow("one")

	old := c.Leader(t)
	victim, bystander := c.Others(old)[0], c.Others(old)[1]
	term := currentTerm(t, c, bystander)
	old.Arm(t, point)
	dockertest.Kill(t, "", c.OnlyContainer(t, victim.EngineHost, "kontiki.node="+victim.Name, "kontiki.deployment="+first.ID))
	old.AwaitFired(t, point) // it has decided on the repair
	old.Pause(t)
	paused := time.Now()
	users.SetAttempts(3) // one node is paused and one has no container
	if before := placed(t, c, victim, first.ID); len(before) != 0 {
		t.Fatalf("the repair is committed, so the leader is not in the middle of its pass: %+v", before)
	}
	harness.Await(t, "another leader's repair", 30*time.Second, func() error {
		if found := placed(t, c, victim, first.ID); len(found) != 1 || found[0].State != fsm.StepDone {
			return fmt.Errorf("there is %+v", found)
		}
		return nil
	})
	users.AlsoAllow("two")
	second := c.AwaitStatus(t, c.DeployImage(t, "shop", image, spec("two")), fsm.StatusActive)
	users.Allow("two", "one") // the paused node still has "one"
	if now := currentTerm(t, c, bystander); now <= term {
		t.Errorf("the term is %d, was %d", now, term)
	}
	resumed := time.Now()
	old.Touch(t, point, "release")
	old.Resume(t)
	c.AwaitMembers(t)
	c.AwaitNoContainers(t, first.ID)
	c.AwaitServing(t, harness.Host("shop"), "/", "two")
	users.Check(t)
	c.AwaitEqual(t)

	if found := placed(t, c, victim, first.ID); len(found) != 1 {
		t.Errorf("what the paused leader had decided came to something: %+v", found)
	}
	all := intents(t, c)
	after := slices.DeleteFunc(slices.Clone(all), func(i intent) bool { return i.term != 0 && i.term <= term || i.term == 0 && i.from.Before(paused) })
	for i, n := range c.Nodes {
		calls := recorders[i].Calls()
		late := slices.DeleteFunc(slices.Clone(calls), func(c dockertest.Call) bool { return !c.At.After(resumed) })
		t.Logf("node %s made %d calls that change something, %d of them after the pause, for none but the new leader", n.Name, explained(t, n, calls, all), explained(t, n, late, after))
		if made := count(calls, n.Name, first.ID); made != 1 {
			t.Errorf("node %s made %d containers of the first version", n.Name, made)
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
func placed(t *testing.T, c *harness.Cluster, n *harness.Node, deployment string) (out []fsm.Repair) {
	t.Helper()
	found, err := c.Client(t).Repairs(t.Context(), client.RepairFilter{Node: n.Name, Kind: fsm.RepairPlace})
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

func currentTerm(t *testing.T, c *harness.Cluster, n *harness.Node) uint64 {
	t.Helper()
	s, err := c.Client(t, n).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Term
}
