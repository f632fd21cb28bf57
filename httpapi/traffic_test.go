package httpapi_test

import (
	"context"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/monitor"
)

func TestTrafficReportsMissingNodesAndRespectsRoles(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.Traffic = func(_ context.Context, node, _ string, _ api.TrafficRange) (monitor.NodeTraffic, error) {
			if node == "n2" {
				return monitor.NodeTraffic{}, errs.New(errs.NotFound, "node n2 has no /traffic")
			}
			b := monitor.TrafficBucket{At: fsm.Now(), ServerErrors: 1}
			b.Latency[4] = 3
			return monitor.NodeTraffic{Buckets: []monitor.TrafficBucket{b}}, nil
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectCreate{Name: "blog"})
	g.token(t, "of-the-shop", fsm.Viewer, "shop")
	c := g.client(t, "of-the-shop", 0)
	got, err := c.Traffic(t.Context(), "shop", api.TrafficDay)
	if err != nil || len(got.Points) != 96 || got.Total.Requests != 3 || got.Total.ServerErrors != 1 || got.Unknown["n2"] != "the node's version of Kontiki does not report traffic" {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := c.Traffic(t.Context(), "blog", api.TrafficHour); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("another project: %v", err)
	}
	if _, err := c.Traffic(t.Context(), "shop", "7d"); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("an invalid range: %v", err)
	}
}

func TestDNSCheckHidesNodeAddressesFromProjectUsers(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.CheckDNS = func(_ context.Context, _ *fsm.State, domains []string) []api.DNSCheck {
			return []api.DNSCheck{{Domain: domains[0], Status: api.DNSMissing, Records: []api.DNSRecord{{Type: "A", Name: domains[0], Value: "10.0.0.1"}}}}
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop", Domains: []string{"shop.example.org"}})
	g.token(t, "of-the-shop", fsm.Viewer, "shop")
	for secret, want := range map[string]string{adminSecret: "10.0.0.1", "of-the-shop": "shop." + fsm.DefaultSettings().BaseDomain} {
		got, err := g.client(t, secret, 0).CheckDNS(t.Context(), "shop")
		if err != nil || len(got) != 1 || len(got[0].Records) != 1 || got[0].Records[0].Value != want {
			t.Errorf("got %+v, %v; want a record for %s", got, err, want)
		}
	}
}
