package httpapi_test

import (
	"testing"

	"kontiki/api"
	"kontiki/errs"
)

func TestAddressesOfTheClusterAreRejectedAsDomains(t *testing.T) {
	forEachLevel(t, func(t *testing.T, x tenants) {
		for _, host := range []string{"10.0.0.1", "127.0.0.1", "0xa.1", "lb.example.com"} {
			domains := []string{host}
			_, err := x.shop.UpdateProject(t.Context(), "shop", api.ProjectUpdate{Domains: &domains})
			refusedWith(t, "updating with "+host, err, errs.Exists)
			_, err = x.shop.CreateProject(t.Context(), api.ProjectCreate{Name: "console", Domains: domains})
			refusedWith(t, "creating with "+host, err, errs.Exists)
			res := x.ask(t, "POST", "/api/projects/shop/deployments", `{"git":{"url":"https://git.example.org/shop.git"},"spec":{"domains":["`+host+`"]}}`)
			if e := refusal(t, res); e.Code != errs.Exists {
				t.Errorf("deploying with %s: %+v", host, e)
			}
		}
		_, err := x.admin.UpdateSettings(t.Context(), map[string]any{"public_addresses": []string{"blog.example.org"}})
		refusedWith(t, "a project's domain as public address", err, errs.Exists)
	})
}
