package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// PlanRequest describes a deployment to plan. Zero values select the defaults.
type PlanRequest struct {
	How
	Source    fsm.SourceType
	Kind      fsm.ArtifactKind // optional; leave it empty if unknown
	Preview   bool
	Exclusive bool // the old and new containers must not run at the same time
	Overlap   bool // the old and new containers may run at the same time, even with the same volumes
	// ImageVolumes controls whether data in the image's VOLUME paths is kept; "" for the default.
	ImageVolumes fsm.ImageVolumes
	Unread       bool // a project file, read only during the build, may change these options
}

// Plan returns what a deployment would do if it were created now.
func (c *Client) Plan(ctx context.Context, project string, r PlanRequest) (api.Plan, error) {
	r.Label = "" // the label does not affect the plan, so do not send it
	v := r.How.values()
	setIf(v, "source", string(r.Source))
	setIf(v, "kind", string(r.Kind))
	setIf(v, "image_volumes", string(r.ImageVolumes))
	for name, set := range map[string]bool{"preview": r.Preview, "exclusive": r.Exclusive, "unread": r.Unread} {
		if set {
			v.Set(name, "true")
		}
	}
	if r.Overlap && !r.Exclusive { // send overlap as exclusive=false, because earlier versions would reject a separate parameter
		v.Set("exclusive", "false")
	}
	return get[api.Plan](ctx, c, projectPath(project)+"/plan", v)
}

// PlanDeploy returns the plan of a deployment request, with its differences from the live deployment. The values of variables
// are not sent. Nodes of earlier versions return errs.MethodNotAllowed; use Plan with them.
func (c *Client) PlanDeploy(ctx context.Context, project string, in api.PlanRequest) (api.Plan, error) {
	in.Spec = withoutValues(in.Spec)
	if in.File != nil {
		in.File = new(withoutValues(*in.File))
	}
	return c.PlanDeployWithValues(ctx, project, in)
}

// PlanDeployWithValues is like PlanDeploy, but sends the values of variables, so that the plan omits the unchanged ones.
func (c *Client) PlanDeployWithValues(ctx context.Context, project string, in api.PlanRequest) (api.Plan, error) {
	return send[api.Plan](ctx, c, http.MethodPost, projectPath(project)+"/plan", in)
}

func withoutValues(spec api.Spec) api.Spec {
	names := map[string]string{}
	for name := range spec.Env {
		names[name] = ""
	}
	spec.Env = names
	return spec
}
