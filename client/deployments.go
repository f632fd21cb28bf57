package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// Filter selects deployments. An empty field matches everything.
type Filter struct {
	Project string
	Status  fsm.Status
	Phase   fsm.Phase
	List
}

// Deployments lists deployments, newest first.
func (c *Client) Deployments(ctx context.Context, f Filter) (api.Page[fsm.Deployment], error) {
	v := f.values()
	setIf(v, "project", f.Project)
	setIf(v, "status", string(f.Status))
	setIf(v, "phase", string(f.Phase))
	return get[api.Page[fsm.Deployment]](ctx, c, "/api/deployments", v)
}

// Every iterates over all matching deployments, newest first, fetching pages as needed. It stops after an error.
func (c *Client) Every(ctx context.Context, f Filter) iter.Seq2[fsm.Deployment, error] {
	return All(func(l List) (api.Page[fsm.Deployment], error) { f.List = l; return c.Deployments(ctx, f) })
}

// Deployment gets a deployment with its timeline.
func (c *Client) Deployment(ctx context.Context, id string) (fsm.Deployment, error) {
	return get[fsm.Deployment](ctx, c, deploymentPath(id), nil)
}

// Cancel cancels a queued or running deployment.
func (c *Client) Cancel(ctx context.Context, id string) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, deploymentPath(id)+"/cancel", nil)
}

// Logs returns the output of the deployment's steps so far, from all nodes.
func (c *Client) Logs(ctx context.Context, id string) (api.Logs, error) {
	return get[api.Logs](ctx, c, deploymentPath(id)+"/logs", nil)
}

func deploymentPath(id string) string { return "/api/deployments/" + url.PathEscape(id) }

// CreateLink returns a link that opens an old deployment for the given time, or for an hour if ttl is 0.
func (c *Client) CreateLink(ctx context.Context, deployment string, ttl fsm.Millis) (api.Link, error) {
	return send[api.Link](ctx, c, http.MethodPost, "/api/deployments/"+url.PathEscape(deployment)+"/links", api.LinkCreate{TTL: ttl})
}
