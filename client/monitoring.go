package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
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
		if value != "" {
			q.Set(name, value)
		}
	}
	return get[api.Usage](ctx, c, "/api/monitoring/usage", q)
}

// Stuck lists the deployments that are stuck now, the longest first.
func (c *Client) Stuck(ctx context.Context) ([]api.StuckDeployment, error) {
	found, err := get[api.StuckDeployments](ctx, c, "/api/monitoring/deployments/stuck", nil)
	return found.Items, err
}

// Reconcile runs a full reconciliation pass on the leader now, and returns its findings and commands. With dry, it
// changes nothing.
func (c *Client) Reconcile(ctx context.Context, dry bool) (api.Pass, error) {
	path := "/api/monitoring/reconcile/trigger"
	if dry {
		path += "?dry_run=true"
	}
	return sendLong[api.Pass](ctx, c, path)
}

// AlertFilter selects alerts. An empty field matches everything.
type AlertFilter struct {
	State   string // api.AlertOpen or api.AlertOver
	Kind    string
	Project string
	Since   string // a duration such as 10m, or an RFC 3339 time; open alerts always match
	List
}

// Alerts lists alerts, open ones first. A cluster below level 6 returns errs.UpgradePending.
func (c *Client) Alerts(ctx context.Context, f AlertFilter) (api.Alerts, error) {
	v := f.values()
	setIf(v, "state", f.State)
	setIf(v, "kind", f.Kind)
	setIf(v, "project", f.Project)
	setIf(v, "since", f.Since)
	return get[api.Alerts](ctx, c, "/api/alerts", v)
}

// Silence suppresses notifications for matching alerts for a given duration.
func (c *Client) Silence(ctx context.Context, in api.SilenceSet) (fsm.Silence, error) {
	return send[fsm.Silence](ctx, c, http.MethodPut, "/api/alerts/silences", in)
}

// EndSilence removes a silence.
func (c *Client) EndSilence(ctx context.Context, kind, object string) error {
	q := url.Values{"kind": {kind}}
	setIf(q, "object", object)
	return c.remove(ctx, "/api/alerts/silences?"+q.Encode())
}
