package project

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/fsm"
)

// sourceText describes a deployment's source, with the resolved commit or digest.
func sourceText(s fsm.Source) string {
	switch {
	case s.Type == fsm.SourceNone:
		return "none; the project has only databases"
	case s.Git != nil:
		text := "git, " + s.Git.URL
		if s.Git.Ref != "" {
			text += " at " + s.Git.Ref
		}
		if s.Git.Commit != "" {
			text += ", commit " + s.Git.Commit
		}
		return text
	case s.Image != nil:
		text := "image, " + s.Image.Reference
		if s.Image.Digest != "" {
			text += ", " + s.Image.Digest
		}
		return text
	}
	return fmt.Sprintf("%s, %s, %s", s.Type, s.Format, cli.Size(s.Size))
}

// originRows returns the rows that mark a deployment as an operation, a rollback, on-demand or garbage-collected.
func originRows(d fsm.Deployment) [][]string {
	var rows [][]string
	if d.Operation != "" {
		rows = append(rows, []string{"operation", d.OperationSummary() + ", by " + d.Actor})
	} else if d.AppliesVariables() {
		rows = append(rows, []string{"operation", "apply variables, by " + d.Actor})
	} else if d.RollbackOf != "" {
		how := "by " + d.Actor
		if d.Automatic {
			how = "automatic"
		}
		rows = append(rows, []string{"rollback", "to " + d.RollbackOf + ", " + how})
	}
	if d.OnDemand() {
		rows = append(rows, []string{"on-demand", "starts when its URL is requested; last request " + cli.Age(d.WantedAt)})
	}
	if d.Collected {
		rows = append(rows, []string{"collected", "the deployment's files were deleted by the retention policy, so it cannot be started again"})
	}
	return rows
}

// revertRows returns a row for each database whose failed update is being reverted.
func revertRows(d fsm.Deployment) (rows [][]string) {
	for _, r := range d.Reverting {
		rows = append(rows, []string{"revert", r.String()})
	}
	return rows
}

// statusSummary summarizes a deployment's status.
func statusSummary(d fsm.Deployment) string {
	switch {
	case d.Failure != nil:
		return fmt.Sprintf("%s in %s: %s", d.Status, d.Failure.Phase, d.Failure.Message)
	case d.Status == fsm.StatusQueued && d.WaitingFor != "":
		return "is queued: waiting for " + d.WaitingFor
	case d.Status == fsm.StatusRunning:
		return fmt.Sprintf("is running: phase %s, %d%% complete, attempt %d", d.Phase, d.PhaseProgress, d.Attempt) + oneShotNote(d)
	}
	return "is " + string(d.Status)
}

// oneShotNote returns a suffix for statusSummary that names the running one-shot services, such as a migration, or "".
func oneShotNote(d fsm.Deployment) string {
	var names []string
	for _, s := range d.Services {
		if s.OneShot && !s.Job && s.Status == fsm.StatusRunning && s.Phase == fsm.PhaseCopyingFiles {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; waiting for " + strings.Join(names, ", ") + " to finish"
}

func (s *statusCmd) deployment(ctx context.Context, c *client.Client, id string) error {
	d, err := c.Deployment(ctx, id)
	if err != nil {
		return err
	}
	if s.app.JSON {
		return s.app.PrintJSON(d)
	}
	rows := [][]string{{"deployment", d.ID}, {"project", fmt.Sprintf("%s, #%d", d.Project, d.Number)},
		{"status", fmt.Sprintf("%s, %s at %d %%, attempt %d", d.Status, d.Phase, d.PhaseProgress, d.Attempt)},
		{"source", sourceText(d.Source)}, {"nodes", deploy.Serving(d, deploy.FetchNodes(ctx, c))}}
	if d.WaitingFor != "" {
		rows = append(rows, []string{"waiting", "for " + d.WaitingFor})
	}
	rows = slices.Concat(rows, revertRows(d), instanceRows(d), originRows(d))
	if err := s.app.Table(nil, rows); err != nil {
		return err
	}
	if err := printServices(s.app, d, deploy.FetchNodes(ctx, c)); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Out)
	if err := s.app.Table(deploy.StepsHead, deploy.StepRows(d.Steps)); err != nil {
		return err
	}
	if rows := failedAttemptRows(d.Events); len(rows) > 0 {
		fmt.Fprintln(s.app.Out)
		if err := s.app.Table([]string{"failed attempt", "phase", "node", "reason"}, rows); err != nil {
			return err
		}
	}
	for _, warning := range d.Warnings() {
		s.app.Warn(warning)
	}
	if d.Failure != nil {
		fmt.Fprintln(s.app.Out)
		deploy.WriteFailure(s.app.Out, d.ID, d.Failure, deploy.ContainerTail(ctx, c, d))
	}
	return nil
}

// failedAttemptRows lists when and why attempts failed, because the steps table shows only the last attempt. The failed
// attempts are the timeline events that have a node, except those that announce a retry.
func failedAttemptRows(events []fsm.Event) [][]string {
	var rows [][]string
	for _, e := range events {
		if e.Node != "" && !strings.HasSuffix(e.Message, " follows") {
			rows = append(rows, []string{e.At.Std().Local().Format(time.DateTime), string(e.Phase), e.Node, e.Message})
		}
	}
	return rows
}
