package dashboard_test

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/monitor"
)

// traffic reports the recorded requests for n1. n2 is unreachable.
func (c *cluster) traffic(_ context.Context, node, project string, period api.TrafficRange) (monitor.NodeTraffic, error) {
	if node != "n1" {
		return monitor.NodeTraffic{}, errs.New(errs.Unavailable, "node %q is unreachable", node)
	}
	return c.requests.Report(project, period), nil
}

func (c *cluster) checkDNS(_ context.Context, _ *fsm.State, domains []string) (out []api.DNSCheck) {
	for _, d := range domains {
		status, _, _ := strings.Cut(d, ".")
		out = append(out, api.DNSCheck{Domain: d, Status: api.DNSStatus(status), Found: []string{"198.51.100.7"}, Records: []api.DNSRecord{{Type: "A", Name: d, Value: "192.0.2.1"}}})
	}
	return out
}

func TestProjectPageChartsTraffic(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	viewer := c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}})
	page := c.text(t, viewer, "/projects/shop")
	wantText(t, "without requests", page, "0 total", "No requests", "Requests to n2 are not included: the node is unreachable.")
	for status, n := range map[int]int{200: 1170, 404: 6, 502: 24} {
		for range n {
			c.requests.Record("shop", status, 15*time.Millisecond)
		}
	}
	for _, path := range []string{"/projects/shop", "/projects/shop?range=24h", "/projects/shop?range=" + url.QueryEscape(hostile)} {
		wantText(t, path, c.text(t, viewer, path), "1.2k total", "2% 5xx rate", "16 ms p95")
		_, body := c.get(t, path)
		wantNoText(t, path, body, "NaN", "Inf")
		if n := strings.Count(body, `class="marker"`); n != 3 {
			t.Errorf("%s marks the deployment in %d charts, want 3", path, n)
		}
	}
}

func TestAddingADomainShowsItsDNSRecord(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	const page = "/projects/shop/domains"
	admin := c.signIn(t)
	res, body := c.submit(t, admin, "/projects/shop", page, url.Values{"add": {"missing.example.org valid.example.org mismatch.example.org partial.example.org unknown.example.org"}})
	wantRedirect(t, "add", res, body, page)
	wantText(t, page, c.text(t, admin, page), "missing.example.org Waiting for DNS", "A missing.example.org 192.0.2.1", "valid.example.org DNS configured",
		"Points elsewhere", "resolves to 198.51.100.7. Unless", "Conflicting records", "DNS lookup failed")
	viewer := c.text(t, c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}}), page)
	wantText(t, "a viewer", viewer, "requires the deployer role", "CNAME missing.example.org shop.")
	wantNoText(t, "a viewer", viewer, "Remove", "192.0.2.1")
	res, body = c.get(t, "/projects/other/domains")
	check(t, "an unknown project", http.StatusNotFound, res, body)
}
