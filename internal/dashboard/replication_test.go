package dashboard_test

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/internal/dashboard"
)

// streamingMembers reports a healthy database whose last member has a problem, unless that is "".
type streamingMembers struct{ problem string }

func (x *streamingMembers) Status(_ context.Context, _ *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	r := api.Replication{Project: g.Project, Service: g.Service, Phase: g.Phase, Since: g.PhaseAt, Epoch: g.Epoch, Primary: g.PrimaryNode(),
		Synchronous: true, Writable: true, Protected: true, LastFailover: g.LastFailover}
	for _, m := range g.Members {
		row := api.ReplicationMember{Name: m.Name, Node: m.Node, Role: api.RoleStandby, State: m.State, Responds: true, Ready: true, Activity: "streaming", Lag: new(uint64(512))}
		if m.Name == g.Primary {
			row.Role, row.Activity, row.Lag = api.RolePrimary, "accepting connections", nil
		}
		r.Members = append(r.Members, row)
	}
	r.Members[2].Problem = x.problem
	return r
}

func (*streamingMembers) PlanPromotion(context.Context, *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, error) {
	return fsm.DatabaseAcceptLoss{}, errors.ErrUnsupported
}

// newReplicatedCluster returns a cluster whose database has failed over from n1 to n2.
func newReplicatedCluster(t *testing.T, members *streamingMembers) (*cluster, *fsmtest.Replicated) {
	r, c := fsmtest.NewReplicated(t, 3), newCluster(t)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Fence()
	r.Promote("n2")
	r.Must(t, fsm.HealthNote{Deployment: r.Workload("db").ID, Status: fsm.HealthHealthy,
		Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthHealthy}, {Node: "n2", Status: fsm.HealthHealthy}, {Node: "n3", Status: fsm.HealthHealthy}}})
	c.Log = r.Log
	d := httpapi.Deps{Replica: c, Members: c, Logs: c, Node: c}
	d.Monitor, d.Usage, d.Replication = leaderStatus{c}, c.usage, members
	c.api = httpapi.New(d)
	c.site = dashboard.New(c.api)
	return c, r
}

func TestReplicatedDatabasePages(t *testing.T) {
	members := &streamingMembers{}
	c, r := newReplicatedCluster(t, members)
	const page, action = "/projects/shop", "/projects/shop/switchover"
	for path, texts := range map[string][]string{
		page:        {"Members of db", "Tolerates the loss of any node", "512 B", "Switch over", "from n1 to n2", "Replicated to n1, n3"},
		"/nodes/n2": {"promotion", "with every acknowledged commit", "Switch over and stay on n2"},
		"/nodes/n3": {"writes continue on the primary on n2", "Stay on n3"},
		"/":         nil,
	} {
		res, body := c.get(t, path)
		check(t, path, http.StatusOK, res, body)
		wantText(t, path, body, texts...)
		wantNoText(t, path, body, "o copy on another node", "data at risk", "Blocking the drain", "Scale db")
	}

	members.problem = `<img src=x onerror="alert(1)">`
	if _, body := c.get(t, page); !strings.Contains(shown(t, page, body), members.problem) {
		t.Error("the member's problem is not shown as text")
	}

	if text := c.text(t, c.as(t, fsm.Grant{Role: fsm.Deployer}), page); strings.Contains(text, "Switch over") {
		t.Error("a deployer is offered a switchover")
	}
	res, body := c.submit(t, c.signIn(t), page, action, url.Values{"service": {"db"}, "to": {"n3"}})
	if wantRedirect(t, "the switchover", res, body, page+"#databases"); r.Group().Phase != fsm.GroupSwitching || r.Group().Prefer != "m3" {
		t.Errorf("the group is %+v", r.Group())
	}
	_, body = c.get(t, page)
	wantNoText(t, page, body, "Switch over")
}
