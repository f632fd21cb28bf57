package client

import (
	"context"
	"net/http"
	"strconv"

	"kontiki/api"
	"kontiki/fsm"
)

// CreateJoinToken creates a single-use join token that expires after ttl (0 means 1 h).
func (c *Client) CreateJoinToken(ctx context.Context, ttl fsm.Millis) (api.JoinTokenCreated, error) {
	in := map[string]any{}
	if ttl != 0 {
		in["ttl"] = ttl
	}
	return send[api.JoinTokenCreated](ctx, c, http.MethodPost, "/api/cluster/join-tokens", in)
}

// Join asks the cluster to admit a node, authenticated by the request's join token. It fails over like any other
// request.
func (c *Client) Join(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error) {
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, api.HeaderLevel: {strconv.Itoa(int(r.Level))}}
	return receive[api.JoinAnswer](ctx, c, call{method: http.MethodPost, path: "/api/cluster/join", header: header, json: r})
}
