package harness

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// AwaitRemoved waits until a project is deleted, and the engines have none of its containers, volumes, networks and images.
func (c *Cluster) AwaitRemoved(t *testing.T, project string, engines ...string) {
	t.Helper()
	Await(t, project+" is removed", time.Minute, func() error {
		for _, engine := range engines {
			for _, list := range []string{"ps -a", "volume ls", "network ls", "images"} {
				if left := c.OwnedBy(t, project, "--host "+engine+" "+list); len(left) > 0 {
					return fmt.Errorf("docker %s lists %v", list, left)
				}
			}
		}
		return nil
	})
	if _, err := c.Client(t).Project(t.Context(), project); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("project %s still exists: %v", project, err)
	}
}

// AwaitMachineReady waits until the machine's node serves.
func AwaitMachineReady(t testing.TB, m *dockertest.Machine) {
	t.Helper()
	m.Run(t, "timeout 300 sh -c 'until curl -fs http://127.0.0.1:7400/readyz; do sleep 0.1; done'")
}

// AwaitRun waits until a job has a run with the given status, and returns the newest such run.
func (c *Cluster) AwaitRun(t *testing.T, project, name string, status fsm.JobRunStatus) (run fsm.JobRun) {
	t.Helper()
	all := c.Client(t)
	Await(t, fmt.Sprintf("a run of %s is %s", name, status), time.Minute, func() error {
		job, err := all.Job(t.Context(), project, name)
		i := slices.IndexFunc(job.Runs, func(r fsm.JobRun) bool { return r.Status == status })
		if i < 0 {
			return fmt.Errorf("its runs are %+v: %v", job.Runs, err)
		}
		run = job.Runs[i]
		return nil
	})
	return run
}

// AwaitUnavailable waits until every node responds to a project's visitors with 503.
func (c *Cluster) AwaitUnavailable(t *testing.T, project string) {
	t.Helper()
	for _, n := range c.Nodes {
		Await(t, "node "+n.Name+" responds with 503", 30*time.Second, func() error {
			if status, _, err := Fetch(NoKeepAlive, n, Host(project)); status != http.StatusServiceUnavailable {
				return fmt.Errorf("status %d, %v", status, err)
			}
			return nil
		})
	}
}

// AwaitPage waits until a node's ingress returns a project's expected home page, and returns the time since began.
func AwaitPage(t *testing.T, n *Node, project, want string, began time.Time) time.Duration {
	t.Helper()
	Await(t, "node "+n.Name+" serves "+want, 30*time.Second, func() error {
		got, err := Get(n, Host(project), "/")
		if err == nil && got != want {
			err = fmt.Errorf("answers %q", got)
		}
		return err
	})
	return time.Since(began)
}

// AllRepairs returns the repairs of all kinds and states.
func (c *Cluster) AllRepairs(t testing.TB) (out []fsm.Repair, err error) {
	all := c.Client(t)
	for r, err := range client.All(func(l client.List) (api.Page[fsm.Repair], error) {
		return all.Repairs(t.Context(), client.RepairFilter{List: l})
	}) {
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// AwaitFailoverPlan snapshots a project, and waits until a failover from the node would use that snapshot and the node holds a lease or not.
func (c *Cluster) AwaitFailoverPlan(t *testing.T, project string, from *Node, leased bool) {
	t.Helper()
	created, err := c.Client(t).CreateSnapshot(t.Context(), project, api.CreateSnapshot{MaxPause: 60_000})
	if err != nil {
		t.Fatal(err)
	}
	Await(t, "the project can fail over", 2*time.Minute, func() error {
		plans, err := c.Client(t).FailoverPlans(t.Context(), from.Name, api.FailoverQuery{Project: project})
		if err != nil {
			return err
		}
		if p := plans.Items[0]; p.Refused != nil || p.Snapshot.Number < created.Items[0].Number || (p.Lease > 0) != leased {
			return fmt.Errorf("the plan is %+v", p)
		}
		return nil
	})
}
