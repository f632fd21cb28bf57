package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// RollbackPlan returns what Rollback would do now.
func (c *Client) RollbackPlan(ctx context.Context, project, deployment string) (api.RollbackPlan, error) {
	return c.RollbackPlanWith(ctx, project, api.Rollback{Deployment: deployment})
}

// Rollback redeploys an earlier deployment, given by ID or number, or the previously live one if deployment is "".
func (c *Client) Rollback(ctx context.Context, project, deployment string) (fsm.Deployment, error) {
	return c.RollbackWith(ctx, project, api.Rollback{Deployment: deployment})
}

// RollbackWith is like Rollback, with all options of the request.
func (c *Client) RollbackWith(ctx context.Context, project string, in api.Rollback) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/rollback", in)
}

// RollbackPlanWith returns what RollbackWith would do now.
func (c *Client) RollbackPlanWith(ctx context.Context, project string, in api.Rollback) (api.RollbackPlan, error) {
	v := url.Values{}
	setIf(v, "deployment", in.Deployment)
	for name, set := range map[string]bool{"variables": in.Variables, "keep_variables": in.KeepVariables, "replace_environment": in.ReplaceEnvironment} {
		if set {
			v.Set(name, "true")
		}
	}
	return get[api.RollbackPlan](ctx, c, projectPath(project)+"/rollback", v)
}
