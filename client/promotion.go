package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// PlanPromotion returns what Promote would do now.
func (c *Client) PlanPromotion(ctx context.Context, project string, in api.Promotion) (api.PromotionPlan, error) {
	return send[api.PromotionPlan](ctx, c, http.MethodPost, projectPath(project)+"/promotions/plan", in)
}

// Promote deploys to a project what another one runs.
func (c *Client) Promote(ctx context.Context, project string, in api.Promotion) (fsm.Deployment, error) {
	return send[fsm.Deployment](ctx, c, http.MethodPost, projectPath(project)+"/promotions", in)
}
