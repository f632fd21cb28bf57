package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// MonitoringHealth returns the cluster's health (ok, degraded or critical) and the reasons.
func (c *Client) MonitoringHealth(ctx context.Context) (api.MonitoringHealth, error) {
	return get[api.MonitoringHealth](ctx, c, "/api/monitoring/health", nil)
}

// Stats returns cluster-wide statistics. Values that could not be obtained are nil.
func (c *Client) Stats(ctx context.Context) (api.Stats, error) {
	return get[api.Stats](ctx, c, "/api/monitoring/stats", nil)
}

// Usage returns the resource usage of nodes and containers. A non-empty node or project filters the result.
func (c *Client) Usage(ctx context.Context, node, project string) (api.Usage, error) {
	q := url.Values{}
	for name, value := range map[string]string{"node": node, "project": project} {
		setIf(q, name, value)
	}
	return get[api.Usage](ctx, c, "/api/monitoring/usage", q)
}

// Traffic returns a project's requests, errors and latency over a period, summed over all nodes.
func (c *Client) Traffic(ctx context.Context, project string, period api.TrafficRange) (api.Traffic, error) {
	return get[api.Traffic](ctx, c, "/api/projects/"+url.PathEscape(project)+"/traffic", url.Values{"range": {string(period)}})
}

// CheckDNS returns the DNS records that a project's custom domains require, and whether each domain resolves to the cluster.
func (c *Client) CheckDNS(ctx context.Context, project string) ([]api.DNSCheck, error) {
	found, err := get[api.DNSChecks](ctx, c, "/api/projects/"+url.PathEscape(project)+"/dns", nil)
	return found.Items, err
}

// Stuck lists the deployments that are stuck now, the longest first.
func (c *Client) Stuck(ctx context.Context) ([]api.StuckDeployment, error) {
	found, err := get[api.StuckDeployments](ctx, c, "/api/monitoring/deployments/stuck", nil)
	return found.Items, err
}

// Reconcile runs a full reconciliation pass on the leader now, and returns its findings and commands. If dry is true, the
// pass changes nothing.
func (c *Client) Reconcile(ctx context.Context, dry bool) (api.Pass, error) {
	path := "/api/monitoring/reconcile/trigger"
	if dry {
		path += "?dry_run=true"
	}
	return sendLong[api.Pass](ctx, c, path)
}

// SetLogLevel sets a node's log level and returns the level now in effect.
func (c *Client) SetLogLevel(ctx context.Context, node string, l api.LogLevel) (api.LogLevel, error) {
	return send[api.LogLevel](ctx, c, http.MethodPut, "/api/nodes/"+url.PathEscape(node)+"/log-level", l)
}

// Profile returns a Go profile of a node, in pprof's format. kind is one of api.ProfileKinds, and d is the duration of a CPU
// profile, in whole seconds. It requires the admin role.
func (c *Client) Profile(ctx context.Context, node, kind string, d time.Duration) ([]byte, error) {
	query := url.Values{"kind": {kind}, "seconds": {strconv.Itoa(int(d.Seconds()))}}
	a, err := c.roundTrip(ctx, call{method: http.MethodGet, path: "/api/nodes/" + url.PathEscape(node) + "/profile", query: query, longer: d})
	if err != nil {
		return nil, err
	}
	defer a.close()
	profile, err := io.ReadAll(a.body)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the download of the profile was interrupted: %w", err).WithHint("try again")
	}
	return profile, nil
}
