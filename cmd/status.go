package cmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

type statusCmd struct{ app *app }

func newStatus(a *app) *cobra.Command {
	s := &statusCmd{app: a}
	return &cobra.Command{
		Use: "status [project | deployment]", Short: "Show the status of the cluster, a project or a deployment", Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			cl, err := a.client()
			if err != nil {
				return err
			}
			switch {
			case len(args) == 0:
				return s.cluster(c.Context(), cl)
			case fsm.ValidID(args[0]):
				return s.deployment(c.Context(), cl, args[0])
			}
			return s.project(c.Context(), cl, args[0])
		},
	}
}

func (s *statusCmd) cluster(ctx context.Context, c *client.Client) error {
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	s.app.cacheNodes(status.Peers)
	health, herr := c.MonitoringHealth(ctx)
	if s.app.json {
		out := clusterStatus{ClusterStatus: status}
		if herr == nil {
			out.Health, out.Alerts, out.Unknown, out.Backup = health.Status, health.Alerts, health.Unknown, health.Backup
			out.SharedBridge = health.SharedBridge
		} else {
			out.Unknown = herr.Error()
		}
		return s.app.printJSON(out)
	}
	if herr != nil { // an older node or a transient error: show the rest anyway
		health = api.MonitoringHealth{Status: "unknown: " + herr.Error()}
	}
	rows := [][]string{{"cluster", status.ID}, {"health", health.Status}, {"leader", orDash(status.Leader)}, {"term", fmt.Sprint(status.Term)},
		{"index", fmt.Sprintf("%d (on node %s)", status.Applied, status.Node)}}
	if b := health.Backup; b != nil {
		rows = append(rows, []string{"backup", lastBackup(*b)})
	}
	rows = append(rows, sharedBridgeRows(health.SharedBridge)...)
	if status.Stale > 0 {
		rows = append(rows, []string{"state", fmt.Sprintf("up to %s out of date: node %s cannot reach a leader", status.Stale.Std().Round(time.Second), status.Node)})
	}
	if err := s.app.table(nil, rows); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Out)
	if err := s.app.table(peersHead, peerRows(status.Peers)); err != nil {
		return err
	}
	s.app.printAlerts(health.Alerts)
	return nil
}

// clusterStatus is the JSON output of kontiki status: the cluster's status, health and alerts.
type clusterStatus struct {
	api.ClusterStatus
	Health  string             `json:"health,omitempty"` // ok, degraded or critical
	Alerts  []api.Alert        `json:"alerts,omitempty"`
	Unknown string             `json:"unknown,omitempty"` // why health or some alerts are not known
	Backup  *api.BackupSummary `json:"backup,omitempty"`
	// SharedBridge lists the projects that are not isolated from each other.
	SharedBridge []string `json:"shared_bridge,omitempty"`
}

func (a *app) printAlerts(alerts []api.Alert) {
	for _, one := range alerts {
		fmt.Fprintf(a.Out, "\n%s %s\n", a.outColor().message(one.Severity+":"), visible(one.Message))
		if one.Hint != "" {
			fmt.Fprintf(a.Out, "  next: %s\n", visible(one.Hint))
		}
	}
}

// projectStatus is a project with its live and newest deployments.
type projectStatus struct {
	Project api.Project     `json:"project"`
	Active  *fsm.Deployment `json:"active,omitempty"`
	Newest  *fsm.Deployment `json:"newest,omitempty"`
}

func (s *statusCmd) project(ctx context.Context, c *client.Client, name string) error {
	p, err := c.Project(ctx, name)
	if err != nil {
		return err
	}
	out := projectStatus{Project: p}
	if p.Active != "" {
		d, err := c.Deployment(ctx, p.Active)
		if err != nil {
			return err
		}
		out.Active = &d
	}
	newest, err := c.Deployments(ctx, client.Filter{Project: name, List: client.List{Limit: 1}})
	if err != nil {
		return err
	}
	if len(newest.Items) > 0 {
		out.Newest = &newest.Items[0]
	}
	if s.app.json {
		return s.app.printJSON(out)
	}
	nodes := fetchNodes(ctx, c)
	rows := out.rows(nodes)
	if out.Active != nil && out.Active.Listens() {
		if link, err := projectLink(ctx, c, name); err == nil { // best effort: the status is useful without it
			rows = append(rows, []string{"url", link.String()})
		}
	}
	if err := s.app.table(nil, rows); err != nil || out.Active == nil {
		return err
	}
	return s.app.printServices(*out.Active, nodes)
}

func (p projectStatus) rows(nodes []api.Peer) [][]string {
	rows := [][]string{{"project", p.Project.Name}}
	if m := p.Project.Maintenance; m != nil {
		rows = append(rows, []string{"maintenance", fmt.Sprintf("since %s: users get status 503; end it with: kontiki maintenance off %s", m.Since.Std().Local().Format(time.DateTime), p.Project.Name)})
	}
	if waits := slices.DeleteFunc(slices.Clone(p.Project.Kept), func(k fsm.KeptVolumes) bool { return k.Done }); len(waits) > 0 {
		rows = append(rows, []string{"volumes", fmt.Sprintf("%s on node %s, to be restored before the first container starts", count(len(waits), "backup copy is held", "backup copies are held"), waits[0].Holder)})
	}
	if p.Active == nil {
		rows = append(rows, []string{"serving", "nothing yet"})
	} else {
		health := p.Project.Health
		if now := api.CountReplicas(*p.Active, nodes).Confirm(health.Status); now != health.Status {
			health = fsm.Condition{Status: now, Reason: "its nodes are unreachable"}
		}
		format := "#%d (%s) on %s nodes"
		if p.Active.IsParent() {
			format = "#%d (%s) with %s replicas"
		}
		rows = append(rows, []string{"serving", fmt.Sprintf(format, p.Active.Number, p.Active.ID, serving(*p.Active, nodes))},
			[]string{"health", healthText(health)})
		rows = append(rows, instanceRows(*p.Active)...)
		rows = append(rows, networkRows(p.Active)...)
	}
	if p.Newest != nil && p.Newest.ID != p.Project.Active {
		rows = append(rows, []string{"newest", fmt.Sprintf("#%d (%s) %s", p.Newest.Number, p.Newest.ID, statusSummary(*p.Newest))})
	}
	if r := p.Project.Rollback; r != nil {
		rows = append(rows, []string{"rollback", fmt.Sprintf("%s is a rollback to %s: %s", r.Deployment, r.Target, r.Status)})
	}
	return rows
}

// instanceRows returns a row for each replica that is unhealthy or has restarted.
func instanceRows(d fsm.Deployment) [][]string {
	if d.IsParent() { // printServices shows them
		return nil
	}
	var rows [][]string
	for _, i := range d.Instances {
		if (i.Status == "" || i.Status == fsm.HealthHealthy) && i.Restarts == 0 {
			continue
		}
		text := healthText(i.Condition)
		if i.Restarts > 0 {
			text += "; its container was restarted " + count(i.Restarts, "time", "times")
		}
		rows = append(rows, []string{"on " + i.Node, text})
	}
	return rows
}

// sourceText describes a deployment's source, with the resolved commit or digest.
func sourceText(s fsm.Source) string {
	switch {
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
	return fmt.Sprintf("%s, %s, %s", s.Type, s.Format, size(s.Size))
}

// originRows returns the rows that mark a deployment as a rollback, on-demand or garbage-collected.
func originRows(d fsm.Deployment) [][]string {
	var rows [][]string
	if d.RollbackOf != "" {
		how := "by " + d.Actor
		if d.Automatic {
			how = "automatic"
		}
		rows = append(rows, []string{"rollback", "to " + d.RollbackOf + ", " + how})
	}
	if d.OnDemand() {
		rows = append(rows, []string{"on-demand", "starts when its own host is requested; last request " + age(d.WantedAt)})
	}
	if d.Collected {
		rows = append(rows, []string{"collected", "its content was removed by retention: it cannot run again"})
	}
	return rows
}

// statusSummary summarizes a deployment's status.
func statusSummary(d fsm.Deployment) string {
	switch {
	case d.Failure != nil:
		return fmt.Sprintf("%s in %s: %s", d.Status, d.Failure.Phase, d.Failure.Message)
	case d.Status == fsm.StatusRunning:
		return fmt.Sprintf("is running: %s at %d %%, attempt %d", d.Phase, d.PhaseProgress, d.Attempt)
	}
	return "is " + string(d.Status)
}

func (s *statusCmd) deployment(ctx context.Context, c *client.Client, id string) error {
	d, err := c.Deployment(ctx, id)
	if err != nil {
		return err
	}
	if s.app.json {
		return s.app.printJSON(d)
	}
	rows := [][]string{{"deployment", d.ID}, {"project", fmt.Sprintf("%s, #%d", d.Project, d.Number)},
		{"status", fmt.Sprintf("%s, %s at %d %%, attempt %d", d.Status, d.Phase, d.PhaseProgress, d.Attempt)},
		{"source", sourceText(d.Source)}, {"nodes", serving(d, fetchNodes(ctx, c))}}
	rows = append(append(rows, instanceRows(d)...), originRows(d)...)
	if err := s.app.table(nil, rows); err != nil {
		return err
	}
	if err := s.app.printServices(d, fetchNodes(ctx, c)); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Out)
	if err := s.app.table(stepsHead, stepRows(d.Steps)); err != nil {
		return err
	}
	if rows := failedAttemptRows(d.Events); len(rows) > 0 {
		fmt.Fprintln(s.app.Out)
		if err := s.app.table([]string{"failed attempt", "phase", "node", "reason"}, rows); err != nil {
			return err
		}
	}
	if d.Failure != nil {
		fmt.Fprintln(s.app.Out)
		writeFailure(s.app.Out, d.ID, d.Failure, containerTail(ctx, c, d))
	}
	return nil
}

var stepsHead = []string{"phase", "node", "attempt?", "state", "term?", "took", "message"}

func stepRows(steps []fsm.Step) [][]string {
	rows := make([][]string, len(steps))
	for i, s := range steps {
		took, message, state := "-", s.Message, string(s.State)
		if s.State == fsm.StepPending { // a step stays pending until its node reports, but starts as soon as it is scheduled
			state = "running"
		}
		if s.FinishedAt != 0 {
			took = (time.Duration(s.FinishedAt-s.StartedAt) * time.Millisecond).String()
		}
		if s.Failure != nil {
			message = s.Failure.Message
		}
		rows[i] = []string{string(s.Phase), orDash(s.Node), fmt.Sprint(s.Attempt), state, fmt.Sprint(s.Term), took, message}
	}
	return rows
}

// failedAttemptRows lists when and why attempts failed, because the steps table shows only the last attempt. They are the
// timeline events that have a node, except those that announce a retry.
func failedAttemptRows(events []fsm.Event) [][]string {
	var rows [][]string
	for _, e := range events {
		if e.Node != "" && !strings.HasSuffix(e.Message, " follows") {
			rows = append(rows, []string{e.At.Std().Local().Format(time.DateTime), string(e.Phase), e.Node, e.Message})
		}
	}
	return rows
}

var peersHead = []string{"node", "role", "state", "health", "reachable", "index?", "lag?", "engine?", "version?", "api?", "ingress?"}

func peerRows(peers []api.Peer) [][]string {
	rows := make([][]string, len(peers))
	for i, p := range peers {
		reachable, index, lag := "yes", fmt.Sprint(p.MatchIndex), fmt.Sprint(p.Lag)
		if !p.Reachable {
			reachable, index, lag = "no", "-", "-"
		}
		rows[i] = []string{p.ID, p.Role, string(p.Shown()), orDash(string(p.Health.Status)), reachable, index, lag, orDash(p.Engine), orDash(p.Version), p.APIAddr, p.IngressAddr}
	}
	return rows
}
