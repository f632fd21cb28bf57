package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// Replicas lists the replicas of a project's live deployment, or of all projects if project is "".
func (c *Client) Replicas(ctx context.Context, project string) (api.Replicas, error) {
	v := url.Values{}
	setIf(v, "project", project)
	return get[api.Replicas](ctx, c, "/api/replicas", v)
}

// Restart queues a deployment that replaces the containers of the given services, or of all running services.
func (c *Client) Restart(ctx context.Context, project string, services ...string) (api.QueuedDeployment, error) {
	return send[api.QueuedDeployment](ctx, c, http.MethodPost, projectPath(project)+"/restart", api.ServiceSelection{Services: services})
}

// Stop stops the given services, or the whole project. It returns once they receive no new requests; their containers drain
// and stop afterwards.
func (c *Client) Stop(ctx context.Context, project string, services ...string) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPost, projectPath(project)+"/stop", api.ServiceSelection{Services: services})
}

// Start queues a deployment that starts the given services, or all stopped services. If none of them is stopped, it returns
// the live deployment.
func (c *Client) Start(ctx context.Context, project string, services ...string) (api.QueuedDeployment, error) {
	return send[api.QueuedDeployment](ctx, c, http.MethodPost, projectPath(project)+"/start", api.ServiceSelection{Services: services})
}

// UpdateServices queues a deployment that scales services or changes their settings, without a build. If nothing changes, it
// returns the live deployment.
func (c *Client) UpdateServices(ctx context.Context, project string, in api.UpdateServices) (api.QueuedDeployment, error) {
	return send[api.QueuedDeployment](ctx, c, http.MethodPatch, projectPath(project)+"/services", in)
}

// PlanUpdateServices returns what UpdateServices would do now. The plan has no changes if it would do nothing.
func (c *Client) PlanUpdateServices(ctx context.Context, project string, in api.UpdateServices) (api.Plan, error) {
	return send[api.Plan](ctx, c, http.MethodPost, projectPath(project)+"/services/plan", in)
}
