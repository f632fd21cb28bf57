package dashboard

import (
	"context"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// pullRequestRow is an open pull request on its project's page.
type pullRequestRow struct{ api.PullRequest }

// Class returns the style of the row's status.
func (r pullRequestRow) Class() string {
	switch {
	case r.State == fsm.PullRequestFailed:
		return string(fsm.StatusFailed)
	case r.Unapproved():
		return "warning"
	case r.Status == "":
		return string(fsm.StatusQueued)
	}
	return string(r.Status)
}

// Unapproved reports whether the head commit awaits approval.
func (r pullRequestRow) Unapproved() bool { return r.State == fsm.PullRequestUnapproved }

// readPreviews reads the project's pull requests, if it has previews.
func (v *request) readPreviews(p *projectPage) error {
	if parent, number := fsm.SplitPreviewName(p.Name); number != 0 {
		p.PreviewOf, p.PreviewNumber = parent, number
	}
	if !p.PreviewsEnabled() {
		return nil
	}
	previews, err := v.api.Previews(v.Context(), v.project())
	for _, r := range previews.PullRequests {
		p.PullRequests = append(p.PullRequests, pullRequestRow{r})
	}
	return err
}

// deployPullRequest returns the handler of the form that approves or redeploys the commit that the page showed.
func deployPullRequest(deploy func(c *client.Client, ctx context.Context, project string, number int, commit string) (api.PullRequest, error)) func(*request) (string, error) {
	return func(v *request) (string, error) {
		number, err := parseNumber("number", v.PathValue("number"))
		if err != nil {
			return "", err
		}
		return projectURL(v), errOf(deploy(v.api.Client, v.Context(), v.project(), int(number), v.PostForm.Get("commit")))
	}
}
