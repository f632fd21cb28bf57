package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

type fencer struct{ fence atomic.Pointer[api.Fence] }

func (f *fencer) Fence() *api.Fence { return f.fence.Load() }
func (*fencer) Former() []api.FormerNode {
	return []api.FormerNode{{ID: "n9", State: api.FormerAbsent}}
}
func (f *fencer) Lift(context.Context) ([]string, error) {
	f.fence.Store(nil)
	return []string{"n2"}, nil
}
func (*fencer) Forget(context.Context, string) ([]string, error) { return nil, nil }

func TestAFencedNodeRefusesEveryChange(t *testing.T) {
	f := &fencer{}
	f.fence.Store(&api.Fence{RecoveredOn: "n7", RecoveredAt: 1000})
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.Fencer = f })
	g.must(t, fsm.ClusterLevel{Level: fsm.Level8})
	var accepted []string
	for _, r := range api.Routes {
		method, path := r.Method, r.Path
		if method == http.MethodGet || path == "/api/fence/lift" {
			continue
		}
		if res := g.ask(t, method, strings.ReplaceAll(path, ":", ""), "", "Authorization", "Bearer "+adminSecret); codeOf(t, res) != errs.Fenced {
			accepted = append(accepted, method+" "+path)
		}
	}
	// A plan changes nothing, whichever method requests it.
	accepted = slices.DeleteFunc(accepted, func(at string) bool { return strings.HasSuffix(at, "/plan") })
	slices.Sort(accepted)
	if want := []string{"DELETE /api/sessions", "POST /api/backup", "POST /api/sessions", "POST /api/sessions/sso", "POST /api/sessions/token", "POST /api/sso/authorizations",
		"PUT /api/nodes/:id/log-level"}; !slices.Equal(accepted, want) {
		t.Errorf("accepted %v, want %v", accepted, want)
	}

	c := g.client(t, adminSecret, 0)
	_, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "shop"})
	if e := errs.From(err); !strings.Contains(e.Message, "new cluster on node n7") || !strings.Contains(e.Hint, "kontiki fence lift") {
		t.Errorf("the error is %+v", e)
	}
	for path, want := range map[string]int{"/readyz": http.StatusOK, "/readyz?for=writes": http.StatusServiceUnavailable, "/api/projects": http.StatusOK} {
		if res := g.ask(t, http.MethodGet, path, "", "Authorization", "Bearer "+adminSecret); res.StatusCode != want {
			t.Errorf("%s: status %d, want %d", path, res.StatusCode, want)
		}
	}
	if now, err := c.Fencing(t.Context()); err != nil || now.Fence == nil || len(now.Former) != 1 {
		t.Errorf("%+v: %v", now, err)
	}
	if now, err := c.LiftFence(t.Context()); err != nil || now.Fence != nil || !slices.Equal(now.Pending, []string{"n2"}) {
		t.Errorf("after lifting: %+v: %v", now, err)
	}
	if _, err := c.ForgetFormerNode(t.Context(), "n9"); err != nil {
		t.Error(err)
	}
	if a := g.Audit(2); a[0].Action != "fence.forget" || a[0].Object != "n9" || a[1].Action != "fence.lift" || a[1].Actor == "" {
		t.Errorf("the audit log has %+v", a)
	}
}
