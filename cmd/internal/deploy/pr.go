package deploy

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func newPR(a *cli.App) *cobra.Command {
	c := cli.Group("pr", "Manage pull request previews", nil, newPREnable(a), newPRDisable(a), newPRList(a), newPRApprove(a), newPRRedeploy(a), newPRRemove(a))
	c.Long = `Manages the previews of pull requests on GitHub, GitLab and Gitea. Each preview is a separate project named pr<number>--<project>, so
commands such as kontiki logs and kontiki status work on it. Set the previews' variables with kontiki env set --previews.`
	return c
}

func newPRList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list <project>", Short: "List open pull requests and their previews", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			previews, err := c.Previews(ctx, project)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(previews)
			}
			if !previews.Enabled {
				a.Say("project %s has no pull request previews\n  next: kontiki pr enable %s", project, project)
				return nil
			}
			return cli.PrintList(a, previews.PullRequests, []string{"pr", "title?", "author?", "commit", "status", "expires?", "url"}, func(r api.PullRequest) []string {
				status, expires := r.Summary(), "-"
				if r.Error != "" {
					status += ": " + r.Error
				}
				if r.ExpiresAt != 0 {
					expires = cli.ShortTime(r.ExpiresAt)
				}
				return []string{"#" + strconv.Itoa(r.Number), errs.ClipTo(r.Title, 40), cli.OrDash(r.Author), fmt.Sprintf("%.7s", r.Commit), status, expires, cli.OrDash(r.PreviewURL)}
			})
		}),
	}
}

// findPullRequest returns a client and the open pull request that the arguments <project> <number> name.
func findPullRequest(ctx context.Context, a *cli.App, args []string) (*client.Client, api.PullRequest, error) {
	number, err := strconv.Atoi(strings.TrimPrefix(args[1], "#"))
	if err != nil {
		return nil, api.PullRequest{}, cli.Usage("list the numbers with: kontiki pr list "+args[0], "invalid pull request number %q", args[1])
	}
	c, err := a.Client()
	if err != nil {
		return nil, api.PullRequest{}, err
	}
	previews, err := c.Previews(ctx, args[0])
	for _, r := range previews.PullRequests {
		if r.Number == number {
			return c, r, nil
		}
	}
	return nil, api.PullRequest{}, cmp.Or[error](err, errs.New(errs.NotFound, "project %q has no open pull request #%d", args[0], number).WithHint("list them with: kontiki pr list %s", args[0]))
}

func newPRApprove(a *cli.App) *cobra.Command {
	var commit string
	c := &cobra.Command{
		Use: "approve <project> <number>", Short: "Approve and deploy the head commit of a pull request from a fork", Args: cobra.ExactArgs(2),
		Long: `Approves the head commit of a pull request from a fork, and deploys its preview. The commit's code is built and run on your nodes with the
previews' variables, so review it first. Each new commit requires a new approval.

Build steps run on Docker's default bridge. If any project uses that bridge, the build is refused unless Docker on the build node is
configured with "icc": false. To move a project off the bridge, set network.private in its kontiki.yaml.

Without --commit, the command shows the head commit and asks for confirmation.`,
		RunE: func(command *cobra.Command, args []string) error {
			return runPRApprove(command.Context(), a, args, commit)
		},
	}
	c.Flags().StringVar(&commit, "commit", "", "full `SHA` of the commit that you reviewed; required without a terminal")
	return c
}

func runPRApprove(ctx context.Context, a *cli.App, args []string, commit string) error {
	c, r, err := findPullRequest(ctx, a, args)
	if err != nil {
		return err
	}
	if r.Warning != "" {
		a.Warn(r.Warning)
	}
	if commit == "" {
		a.Say("pull request #%d by %s: %s\n  %s\n  commit %s", r.Number, cmp.Or(r.Author, "an unknown author"), r.Title, cli.OrDash(r.URL), r.Commit)
		if !a.Terminal || a.JSON {
			return cli.Usage("review the commit, then add --commit "+r.Commit, "--commit is required without a terminal")
		}
		if err := a.Confirm(false, "Build and run this commit with the previews' variables?"); err != nil {
			return err
		}
	}
	if r, err = c.ApprovePullRequest(ctx, args[0], r.Number, cmp.Or(commit, r.Commit)); err != nil {
		return err
	}
	return previewQueued(a, r)
}

func newPRRedeploy(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "redeploy <project> <number>", Short: "Deploy a pull request's head commit again", Args: cobra.ExactArgs(2),
		Long: `Deploys a pull request's head commit with the previews' current variables, even if it changes no watched paths. Use it for a preview that
failed, expired or was removed.`,
		RunE: func(command *cobra.Command, args []string) error {
			c, r, err := findPullRequest(command.Context(), a, args)
			if err != nil {
				return err
			}
			if r, err = c.RedeployPullRequest(command.Context(), args[0], r.Number, r.Commit); err != nil {
				return err
			}
			return previewQueued(a, r)
		},
	}
}

// previewQueued prints the result of a request to deploy a pull request.
func previewQueued(a *cli.App, r api.PullRequest) error {
	switch {
	case r.State == fsm.PullRequestFailed:
		return errs.New(errs.Conflict, "cannot deploy pull request #%d: %s", r.Number, r.Error).WithHint("fix the cause, then run kontiki pr redeploy")
	case a.JSON:
		return a.PrintJSON(r)
	case r.Deployment == "":
		a.Say("pull request #%d is %s", r.Number, r.Summary())
	default:
		a.Say("deploying commit %.7s as project %s\n  next: kontiki logs %s", r.Commit, r.Project, r.Deployment)
	}
	return nil
}

func newPRRemove(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "remove <project> <number>", Short: "Remove a pull request's preview and its volumes", Args: cobra.ExactArgs(2),
		Long: `Removes a pull request's preview and its volumes. The next commit, or kontiki pr redeploy, deploys it again.`,
		RunE: func(command *cobra.Command, args []string) error {
			c, r, err := findPullRequest(command.Context(), a, args)
			if err != nil {
				return err
			}
			if err := a.Confirm(yes, fmt.Sprintf("Permanently delete the preview of pull request #%d and its volumes?", r.Number)); err != nil {
				return err
			}
			if err := c.RemovePreview(command.Context(), args[0], r.Number); err != nil {
				return err
			}
			return a.Result(map[string]int{"removed": r.Number}, "removed the preview of pull request #%d", r.Number)
		},
	}
	cli.AddYesFlag(c, &yes)
	return c
}
