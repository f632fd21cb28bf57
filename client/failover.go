package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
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

// StartFailover starts a project's services on another node, from a snapshot. Project reports its progress.
func (c *Client) StartFailover(ctx context.Context, project string, in api.StartFailover) (fsm.Failover, error) {
	return send[fsm.Failover](ctx, c, http.MethodPost, "/api/projects/"+url.PathEscape(project)+"/failover", in)
}
