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
type streamingMembers struct {
	problem string
	blocked bool // no standby is streaming
	late    bool // only Status reports blocked, as if writes had stopped while a page was loading
}

func (x *streamingMembers) Blocked(ctx context.Context, s *fsm.State, groups []*fsm.DatabaseGroup) api.Replications {
	if !x.blocked || x.late {
		return nil
	}
	return api.Replications{x.Status(ctx, s, groups[0])}
}

func (x *streamingMembers) Status(_ context.Context, _ *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	r := api.Replication{Project: g.Project, Service: g.Service, Phase: g.Phase, Since: g.PhaseAt, Epoch: g.Epoch, Primary: g.PrimaryNode(),
		Synchronous: true, Writable: !x.blocked, Protected: !x.blocked, LastFailover: g.LastFailover}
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

func (*streamingMembers) PlanPromotion(context.Context, *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, fsm.WALPosition, error) {
	return fsm.DatabaseAcceptLoss{}, fsm.WALPosition{}, errors.ErrUnsupported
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

func TestBlockedWritesAreShownAsUnhealthy(t *testing.T) {
	members := &streamingMembers{}
	c, _ := newReplicatedCluster(t, members)
	user := c.signIn(t)
	for _, tt := range []struct {
		path          string
		blocked, late bool
	}{{"/", false, false}, {"/", true, false}, {"/", false, false}, {"/projects/shop", true, false}, {"/projects/shop", true, true}} {
		members.blocked, members.late = tt.blocked, tt.late
		if text := c.text(t, user, tt.path); strings.Contains(text, "Service db: writes are blocked") != tt.blocked || tt.late && !strings.Contains(text, "shop unhealthy") {
			t.Errorf("%+v: the page shows %s", tt, text)
		}
	}
}

func TestARevertIsShownToTheProjectsViewers(t *testing.T) {
	c, r := newReplicatedCluster(t, &streamingMembers{})
	own, other := c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}}), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"blog"}})
	failed := r.CancelUpdate()
	const revert, waiting = "Reverting the members of service db after deployment #2 (3 remaining)", "for service db to be reverted after deployment #2"
	for path, texts := range map[string][]string{"/": {waiting}, "/projects/shop": {revert, waiting}, "/deployments/" + failed: {revert}, "/deployments/" + r.Create(): {waiting},
		"/alerts": {"Run shop/db", "Remove deployment #2 of shop/db"}} {
		wantText(t, path, c.text(t, own, path), texts...)
	}
	for _, path := range []string{"/", "/alerts"} {
		wantNoText(t, path, c.text(t, other, path), "shop", "revert")
	}
	r.Repair()
	wantNoText(t, "the project", c.text(t, own, "/projects/shop"), revert, waiting)
}

func TestDeletePlanNamesTheStandbys(t *testing.T) {
	c, r := newReplicatedCluster(t, &streamingMembers{})
	const page = "/projects/shop?delete"
	wantText(t, page, c.text(t, c.signIn(t), page), "volume data on n2", "copies of volume data on n1, n3 to the trash")
	r.Must(t, fsm.ProjectDelete{Name: "shop"})
	if trash := r.State().Trash(); len(trash) != 3 {
		t.Errorf("the trash is %+v", trash)
	}
}
