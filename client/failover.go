package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// FailoverPlans returns how the services with volumes would fail over from a node. It changes nothing.
func (c *Client) FailoverPlans(ctx context.Context, node string, q api.FailoverQuery) (api.FailoverPlans, error) {
	query := url.Values{}
	setIf(query, "project", q.Project)
	setIf(query, "to", q.To)
	if q.Snapshot != 0 {
		query.Set("snapshot", strconv.FormatUint(q.Snapshot, 10))
	}
	return get[api.FailoverPlans](ctx, c, "/api/cluster/peers/"+url.PathEscape(node)+"/failover", query)
}

// CheckFailoverSnapshot returns errs.Conflict if a project's default plan no longer uses the snapshot that a user has confirmed.
// The node may have returned and accepted writes while the user was deciding.
func (c *Client) CheckFailoverSnapshot(ctx context.Context, project string, confirmed api.StartFailover) error {
	plans, err := c.FailoverPlans(ctx, confirmed.From, api.FailoverQuery{Project: project})
	if errs.CodeOf(err) == errs.NotFound { // StartFailover reports the reason
		return nil
	}
	for _, p := range plans.Items {
		if p.Refused == nil && p.Snapshot.Number != confirmed.Snapshot {
			return errs.New(errs.Conflict, "the plan has changed since it was shown: it now uses snapshot %d instead of %d", p.Snapshot.Number, confirmed.Snapshot).
				WithHint("start the failover again to see the new plan")
		}
	}
	return err
}

// StartFailover starts a project's services on another node, from a snapshot. Project reports its progress.
func (c *Client) StartFailover(ctx context.Context, project string, in api.StartFailover) (fsm.Failover, error) {
	return send[fsm.Failover](ctx, c, http.MethodPost, "/api/projects/"+url.PathEscape(project)+"/failover", in)
}
