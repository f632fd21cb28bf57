package client

import (
	"context"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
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

// How holds the options of a deployment. Zero values select the defaults.
type How struct {
	Create   bool // create the project if it does not exist
	Replicas fsm.Replicas
	Label    string // a user-defined label for the deployment
	Health   fsm.Health
}

func (h How) values() url.Values {
	v := url.Values{}
	if h.Create {
		v.Set("create", "true")
	}
	switch h.Replicas {
	case 0:
	case fsm.ReplicasAll:
		v.Set("replicas", "all")
	default:
		v.Set("replicas", strconv.Itoa(int(h.Replicas)))
	}
	setIf(v, "label", h.Label)
	setIf(v, "health_path", h.Health.Path)
	for name, m := range map[string]fsm.Millis{"health_interval": h.Health.Interval,
		"health_timeout": h.Health.Timeout, "health_start_period": h.Health.StartPeriod} {
		if m != 0 {
			v.Set(name, m.Std().String())
		}
	}
	if h.Health.Retries != 0 {
		v.Set("health_retries", strconv.Itoa(h.Health.Retries))
	}
	return v
}

// PlanRequest describes a deployment to plan. Zero values select the defaults.
type PlanRequest struct {
	How
	Source    fsm.SourceType
	Kind      fsm.ArtifactKind // optional; set it if it is known
	Preview   bool
	Exclusive bool // the old and new containers must not run at the same time
	Overlap   bool // the old and new containers may run at the same time, even with the same volumes
	// ImageVolumes controls whether data in the image's VOLUME paths is kept; "" for the default.
	ImageVolumes fsm.ImageVolumes
	Unread       bool // a project file, read only during the build, may change these options
}

// Plan returns what a deployment would do if it were created now.
func (c *Client) Plan(ctx context.Context, project string, r PlanRequest) (api.Plan, error) {
	r.Label = "" // irrelevant to the plan
	v := r.How.values()
	setIf(v, "source", string(r.Source))
	setIf(v, "kind", string(r.Kind))
	setIf(v, "image_volumes", string(r.ImageVolumes))
	for name, set := range map[string]bool{"preview": r.Preview, "exclusive": r.Exclusive, "unread": r.Unread} {
		if set {
			v.Set(name, "true")
		}
	}
	if r.Overlap && !r.Exclusive { // earlier versions would reject a separate parameter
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

// DeployRequest is an archive to deploy.
type DeployRequest struct {
	Project     string
	Archive     io.ReadSeeker // any supported format; streamed from the start, possibly more than once
	ContentType string        // if empty, the server detects the format
	How
	OnSent func(sent int64) // optional; called with the bytes sent, restarting at 0 on a retry
}

// Deploy uploads an archive and queues its deployment; it returns when a majority of nodes holds the archive and the
// deployment is committed.
func (c *Client) Deploy(ctx context.Context, r DeployRequest) (fsm.Deployment, error) {
	size, err := r.Archive.Seek(0, io.SeekEnd)
	if err != nil {
		return fsm.Deployment{}, errs.New(errs.Invalid, "find the archive's size: %w", err)
	}
	if r.ContentType == "" {
		r.ContentType = "application/octet-stream"
	}
	header := http.Header{api.HeaderKey: {keyFor(ctx)}, "Content-Type": {r.ContentType}}
	if size > 256<<10 {
		header.Set("Expect", "100-continue") // lets a node reject the request before the archive is sent
	}
	var out fsm.Deployment
	err = c.do(ctx, call{method: http.MethodPost, path: projectPath(r.Project) + "/deployments", query: r.How.values(),
		header: header, body: r.Archive, size: size, sent: r.OnSent}, &out)
	return out, err
}
