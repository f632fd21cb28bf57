package dashboard_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestOverviewShowsRoutesAndNodesWithTheCustomDomain(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	c.Must(t, fsm.ProjectUpdate{Name: "shop", Domains: &[]string{"*.a.example.org", "shop.example.org"}})
	wantText(t, "the overview", c.text(t, c.signIn(t), "/projects/shop"), "is live at shop.example.org", "shop.example.org/api → web", "port 2222", "n1 ready db", "receives requests")
}

func TestHomePageNamesFailedProjects(t *testing.T) {
	c := newServicesCluster(t)
	id := c.deploy(t, "shop", "")
	c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	c.Must(t, fsm.DeploymentFail{ID: id, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Code: "invalid", Message: "broken"}})
	home := c.text(t, c.signIn(t), "/")
	wantText(t, "the home page", home, "0 succeeded, 1 failed", "1 project needs attention")
	wantNoText(t, "the home page", home, "All systems operational")
}

func TestOnlyTheDashboardsOriginOpensATerminal(t *testing.T) {
	c := newCluster(t)
	cookie := c.signIn(t)
	for _, origin := range []string{"", "null", "https://shop.example.com", "https://example.com:7443", "http://example.com"} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://example.com/page/terminal/shop", http.NoBody)
		r.Header.Set("Origin", origin)
		r.AddCookie(cookie)
		if res, body := c.do(t, r); res.StatusCode != http.StatusForbidden || !strings.Contains(body, "only from the dashboard") {
			t.Errorf("origin %q: status %d, %s", origin, res.StatusCode, body)
		}
	}
	c.image(t, "shop")
	for path, relaxed := range map[string]bool{"/projects/shop/terminal": true, "/projects/shop": false} {
		if res, _ := c.get(t, path); strings.Contains(res.Header.Get("Content-Security-Policy"), "unsafe-inline") != relaxed {
			t.Errorf("%s has the policy %s", path, res.Header.Get("Content-Security-Policy"))
		}
	}
}
