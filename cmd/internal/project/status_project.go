package project

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cluster"
	"kontiki/cmd/internal/database"
	"kontiki/cmd/internal/deploy"
	"kontiki/cmd/internal/volume"
	"kontiki/fsm"
)

// projectStatus is a project with its live and newest deployments.
type projectStatus struct {
	Project api.Project     `json:"project"`
	Active  *fsm.Deployment `json:"active,omitempty"`
	Newest  *fsm.Deployment `json:"newest,omitempty"`
	Alerts  []api.Alert     `json:"alerts,omitempty"` // see api.DataAlerts
	// Replication has the status of each replicated database.
	Replication api.Replications `json:"replication,omitempty"`
	StoppedJobs []string         `json:"stopped_jobs,omitempty"`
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
	newest, err := c.Deployments(ctx, client.Filter{Project: name, Limit: 1})
	if err != nil {
		return err
	}
	if len(newest.Items) > 0 {
		out.Newest = &newest.Items[0]
	}
	if len(p.Volumes) > 0 || out.Active != nil && (out.Active.IsImage() || len(out.Active.Services) > 0) {
		health, _ := c.MonitoringHealth(ctx) // best effort: the status is useful without it
		out.Alerts = api.DataAlerts(health.Alerts, name)
		jobs, _ := c.Jobs(ctx, name) // best effort, too
		for _, j := range jobs.Items {
			if j.Stopped {
				out.StoppedJobs = append(out.StoppedJobs, j.Name)
			}
		}
	}
	out.Replication = database.Replicated(ctx, c, out.Active)
	out.Project.Project = *out.Replication.ConfirmProject(&p.Project) // the members' status is the newer response
	out.Replication.ConfirmServices(out.Active)
	if s.app.JSON {
		return s.app.PrintJSON(out)
	}
	nodes := deploy.FetchNodes(ctx, c)
	rows := out.rows(nodes)
	if r := p.Restore; r.Active() && !r.Moving() {
		rows = append(rows, []string{"restore", describeRestore(name, r, nodes)})
	}
	rows = append(rows, cluster.FailoverRows(p, out.Active)...)
	if len(p.Volumes) > 0 {
		volumes, _ := c.Volumes(ctx, name) // best effort: the status is useful without it
		if volumes.Move.Active() {
			rows = append(rows, []string{"move", volume.DescribeMove(*volumes.Move)})
		}
		for _, v := range volumes.Items {
			if v.Needed {
				rows = append(rows, []string{"volume", fmt.Sprintf("%s on %s: %s", v.Name, v.Node, volume.DescribeSnapshot(v))})
			}
		}
		snapshots, _ := c.Snapshots(ctx, name) // best effort, too
		if schedule := volume.DescribeSchedule(snapshots); schedule != "" {
			rows = append(rows, []string{"snapshots", schedule})
		}
	}
	for _, r := range out.Replication {
		rows = append(rows, database.StatusRows(r)...)
	}
	if out.Active != nil && out.Active.Listens() {
		if link, err := projectLink(ctx, c, name); err == nil { // best effort: the status is useful without it
			rows = append(rows, []string{"url", link.String()})
		}
	}
	defer cluster.PrintAlerts(s.app, out.Alerts)
	if err := s.app.Table(nil, rows); err != nil || out.Active == nil {
		return err
	}
	return printServices(s.app, *out.Active, nodes)
}

// describeRestore describes a restore in progress, and says if it is waiting for a node.
func describeRestore(project string, r *fsm.Restore, nodes []api.Peer) string {
	text := volume.DescribeRestore(r)
	if slices.ContainsFunc(nodes, func(n api.Peer) bool {
		return n.ID == r.Worker() && n.State.Unreachable()
	}) {
		text += "; waiting for node " + r.Worker() + ", which is unreachable"
		if r.Cancelable() {
			text += ". To cancel the restore, run kontiki volume restore " + project + " --cancel"
		}
	}
	return text
}

func (p projectStatus) rows(nodes []api.Peer) [][]string {
	rows := [][]string{{"project", p.Project.Name}}
	if m := p.Project.Maintenance; m != nil {
		rows = append(rows, []string{"maintenance", fmt.Sprintf("on since %s, visitors get status 503; to turn it off, run kontiki maintenance off %s", m.Since.Std().Local().Format(time.DateTime), p.Project.Name)})
	}
	if waits := slices.DeleteFunc(slices.Clone(p.Project.Kept), func(k fsm.KeptVolumes) bool { return k.Done }); len(waits) > 0 {
		rows = append(rows, []string{"volumes", fmt.Sprintf("%s on node %s to be restored; see kontiki volume list %s", cli.Count(len(waits), "volume backup is waiting", "volume backups are waiting"), waits[0].Holder, p.Project.Name)})
	}
	for _, v := range p.Project.Volumes {
		if v.RestoreError != "" {
			rows = append(rows, []string{"volume " + v.Name, v.RestoreError + " (will retry)"})
		}
	}
	if p.Active == nil {
		rows = append(rows, []string{"serving", "nothing yet"})
	} else {
		health := p.Project.Health
		if now := api.CountReplicas(*p.Active, nodes).Confirm(health.Status); now != health.Status {
			health = fsm.Condition{Status: now, Reason: "the nodes that run this project are unreachable"}
		}
		format, replicas := "#%d (%s) on %s nodes", instanceRows(*p.Active)
		if len(p.Active.Services) > 0 { // printServices shows the replicas
			format, replicas = "#%d (%s) with %s replicas", nil
		}
		if p.Active.OnlyDatabases() {
			format += ", only databases; no application is deployed"
		}
		rows = append(rows, []string{"serving", fmt.Sprintf(format, p.Active.Number, p.Active.ID, deploy.Serving(*p.Active, nodes))},
			[]string{"health", cluster.HealthText(health)})
		if on := api.StoppingOn(*p.Active); len(on) > 0 {
			rows = append(rows, []string{"stopping", fmt.Sprintf("containers may still be running on %s; to see why, run kontiki repairs --project %s", strings.Join(on, ", "), p.Project.Name)})
		} else if starting := p.Newest != nil && !p.Newest.Preview && !p.Newest.Status.Terminal(); p.Project.Stopped() && !starting && !p.Project.Restore.Active() {
			rows = append(rows, []string{"next", p.nextCommand()})
		} else if names := p.Project.RestoredVariables(p.Active); len(names) > 0 && !starting && !p.Project.Restore.Active() {
			rows = append(rows, []string{"next", fmt.Sprintf("kontiki env apply %s   # applies %s, restored from the trash", p.Project.Name, strings.Join(names, ", "))})
		}
		for _, job := range p.StoppedJobs {
			rows = append(rows, []string{"job " + job, fmt.Sprintf("stopped; to start it, run kontiki start %s %s", p.Project.Name, job)})
		}
		rows = append(rows, revertRows(*p.Active)...)
		rows = append(rows, replicas...)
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

// nextCommand returns the command to suggest for a stopped project. It cannot start while a volume's data is missing.
func (p projectStatus) nextCommand() string {
	if slices.ContainsFunc(p.Alerts, func(a api.Alert) bool { return a.Kind == "volume_missing" && a.Severity == api.SeverityCritical }) {
		return "kontiki volume list " + p.Project.Name
	}
	return p.Project.StartCommand(p.Active)
}

// instanceRows returns a row for each replica that is unhealthy or has restarted.
func instanceRows(d fsm.Deployment) [][]string {
	var rows [][]string
	for _, i := range d.Instances {
		if (i.Status == "" || i.Status == fsm.HealthHealthy) && i.Restarts == 0 {
			continue
		}
		text := cluster.HealthText(i.Condition)
		if i.Restarts > 0 {
			text += "; its container was restarted " + cli.Count(i.Restarts, "time", "times")
		}
		rows = append(rows, []string{"on " + i.Node, text})
	}
	return rows
}
