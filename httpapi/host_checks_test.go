package httpapi_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestAddressesOfTheClusterAreRejectedAsDomains(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		deployer := x.limited(t, "shop-ci", in(fsm.Deployer, "shop"))
		for _, host := range []string{"10.0.0.1", "127.0.0.1", "0xa.1", "lb.example.com"} {
			domains := []string{host}
			_, err := x.shop.UpdateProject(t.Context(), "shop", api.ProjectUpdate{Domains: &domains})
			refusedWith(t, "updating with "+host, err, errs.Exists)
			_, err = x.shop.CreateProject(t.Context(), api.ProjectCreate{Name: "console", Domains: domains})
			refusedWith(t, "creating with "+host, err, errs.Exists)
			res := x.ask(t, "POST", "/api/projects/shop/deployments", `{"git":{"url":"https://git.example.org/shop.git"},"spec":{"domains":["`+host+`"]}}`,
				"Authorization", "Bearer "+deployer, "Content-Type", "application/json")
			if e := refusal(t, res); e.Code != errs.Exists {
				t.Errorf("deploying with %s: %+v", host, e)
			}
		}
	})
}

func TestAClusterRoleCanGiveAProjectAnAddressOfTheCluster(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		domains := []string{"10.0.0.1", "lb.example.com"}
		var plan api.Plan
		res := x.group.ask(t, "POST", "/api/projects/shop/plan", `{"spec":{"domains":["10.0.0.1"]}}`, "Authorization", "Bearer "+adminSecret, "Content-Type", "application/json")
		if err := json.NewDecoder(res.Body).Decode(&plan); err != nil || !slices.ContainsFunc(plan.Changes, func(c api.PlanChange) bool {
			return c.Name == "10.0.0.1" && c.Warning && strings.Contains(c.Message, "sign in")
		}) {
			t.Errorf("the plan has no warning: %+v, %v", plan.Changes, err)
		}
		if _, err := x.admin.UpdateProject(t.Context(), "shop", api.ProjectUpdate{Domains: &domains}); err != nil {
			t.Fatal(err)
		}
		domains = append(domains, "shop.example.org")
		if _, err := x.shop.UpdateProject(t.Context(), "shop", api.ProjectUpdate{Domains: &domains}); err != nil {
			t.Errorf("the project cannot keep its addresses: %v", err)
		}
		if _, err := x.admin.UpdateSettings(t.Context(), map[string]any{"public_addresses": []string{"lb.example.com", "blog.example.org"}}); err != nil {
			t.Errorf("a project's domain as public address: %v", err)
		}
	})
}

func TestWildcardDomainsRequireAClusterRole(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		update := func(c *client.Client, project string, domains ...string) error {
			_, err := c.UpdateProject(t.Context(), project, api.ProjectUpdate{Domains: &domains})
			return err
		}
		if x.replicas[0].State().Level() < fsm.Level8 {
			wantCode(t, update(x.admin, "shop", "*.teams.example.org"), errs.UpgradePending)
			return
		}
		wantCode(t, update(x.shop, "shop", "*.teams.example.org"), errs.Forbidden)
		if err := errors.Join(update(x.admin, "shop", "*.teams.example.org"), update(x.admin, "blog", "*.blogs.example.org")); err != nil {
			t.Fatal(err)
		}
		if err := update(x.shop, "shop", "*.teams.example.org", "red.teams.example.org"); err != nil {
			t.Errorf("the project cannot keep its wildcard, or add a host under it: %v", err)
		}
		wantCode(t, update(x.shop, "shop", "red.blogs.example.org"), errs.Exists)
		upload := func(hosts ...string) error {
			own := issued{}.issue(t, "", forHosts(hosts...))
			_, err := x.shop.SetCertificate(t.Context(), hosts[0], api.CertificateSet{Chain: chainOf(own), Key: own.keyText(t)})
			return err
		}
		if err := upload("*.teams.example.org"); err != nil || x.replicas[0].State().CertificateFor("blue.teams.example.org", fsm.Now()) == nil {
			t.Errorf("the project's certificate is not served under its wildcard: %v", err)
		}
		wantCode(t, upload("red.teams.example.org", "red.blogs.example.org"), errs.Forbidden)
		wantCode(t, upload("red.teams.example.org", "*.blogs.example.org"), errs.Forbidden)
		if err := update(x.admin, "blog", "news.teams.example.org"); err != nil || x.replicas[0].State().CertificateFor("news.teams.example.org", fsm.Now()) != nil {
			t.Errorf("a host given to another project is served with the wildcard's certificate, or is rejected: %v", err)
		}
	})
}
