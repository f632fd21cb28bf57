package client

import (
	"context"
	"net/http"
	"strconv"

	"kontiki/api"
	"kontiki/fsm"
)

func previewsPath(project string) string { return projectPath(project) + "/previews" }

func pullRequestPath(project string, number int) string {
	return projectPath(project) + "/pull-requests/" + strconv.Itoa(number)
}

// Previews returns a project's preview settings and its open pull requests.
func (c *Client) Previews(ctx context.Context, project string) (api.Previews, error) {
	return get[api.Previews](ctx, c, previewsPath(project), nil)
}

// EnablePreviews enables pull request previews for a project that has a webhook, or replaces their settings.
func (c *Client) EnablePreviews(ctx context.Context, project string, in fsm.PreviewSettings) (api.Previews, error) {
	return send[api.Previews](ctx, c, http.MethodPut, previewsPath(project), in)
}

// DisablePreviews disables a project's pull request previews, and removes them with their volumes.
func (c *Client) DisablePreviews(ctx context.Context, project string) error {
	return c.remove(ctx, previewsPath(project))
}

// PreviewEnv lists the names of the variables of a project's pull request previews.
func (c *Client) PreviewEnv(ctx context.Context, project string) (api.EnvNames, error) {
	return get[api.EnvNames](ctx, c, previewsPath(project)+"/env", nil)
}

// ChangePreviewEnv sets and removes variables for future deployments of a project's pull request previews.
func (c *Client) ChangePreviewEnv(ctx context.Context, project string, in api.EnvChange) (api.EnvNames, error) {
	return c.changeEnv(ctx, previewsPath(project)+"/env", in)
}

// ApprovePullRequest approves and deploys the head commit of a pull request from a fork. It returns errs.Conflict unless commit
// is the full SHA of that commit.
func (c *Client) ApprovePullRequest(ctx context.Context, project string, number int, commit string) (api.PullRequest, error) {
	return send[api.PullRequest](ctx, c, http.MethodPost, pullRequestPath(project, number)+"/approve", api.PreviewCommit{Commit: commit})
}

// RedeployPullRequest deploys the head commit of a pull request again. It returns errs.Conflict unless commit is the full SHA of
// that commit, and errs.Policy if the commit requires approval.
func (c *Client) RedeployPullRequest(ctx context.Context, project string, number int, commit string) (api.PullRequest, error) {
	return send[api.PullRequest](ctx, c, http.MethodPost, pullRequestPath(project, number)+"/redeploy", api.PreviewCommit{Commit: commit})
}

// RemovePreview removes a pull request's preview with its volumes. The next commit deploys it again.
func (c *Client) RemovePreview(ctx context.Context, project string, number int) error {
	return c.remove(ctx, pullRequestPath(project, number)+"/preview")
}
