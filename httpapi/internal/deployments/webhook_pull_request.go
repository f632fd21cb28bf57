package deployments

import (
	"cmp"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/forge"
)

// pullRequest handles a verified delivery about a pull request. The state machine recognizes duplicate and late deliveries by
// their content, so the delivery ID is not used.
func (s *Handlers) pullRequest(c *rest.Call, d forge.Delivery, hook *fsm.Hook) error {
	project := c.Param("project")
	if err := c.CatchUp(); err != nil {
		return err
	}
	if !c.Replica.State().Project(project).PreviewsEnabled() {
		return ignored(c, "pull request previews are not enabled; enable them with: kontiki pr enable "+project)
	}
	e, err := d.PullRequest()
	switch {
	case err != nil:
		return err
	case !e.Relevant():
		return ignored(c, "the action "+errs.Clip(cmp.Or(e.Action, "(none)"))+" does not affect the preview")
	case !e.IsFor(hook.Git.URL):
		return ignored(c, "the pull request belongs to "+errs.Clip(e.Repository)+", which is not the webhook's repository")
	}
	// A pull request into a branch that is not deployed counts as closed, because its target may have been changed.
	why := forge.IgnoresBranch(hook, e.Target, e.DefaultBranch)
	update := fsm.PullRequestUpdate{ID: fsm.NewID(), Project: project, Info: e.PullRequestInfo, Before: e.Before, Closed: e.Closed || why != ""}
	result, err := c.Commit(s.webhookCommand(c, update))
	if err != nil {
		return err
	}
	var made fsm.HookPushed
	if err := result.Decode(&made); err != nil {
		return errs.New(errs.Internal, "failed to decode the result of the delivery: %w", err)
	}
	if made.ID == "" {
		return ignored(c, cmp.Or(made.Ignored, why, "the pull request is closed, and its preview was removed"))
	}
	return c.Reply(http.StatusAccepted, api.HookAnswer{Deployment: made.ID, Ignored: made.Ignored})
}
