package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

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
