package project

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cluster"
	"kontiki/cmd/internal/volume"
	"kontiki/fsm"
)

type statusCmd struct{ app *cli.App }

func newStatus(a *cli.App) *cobra.Command {
	s := &statusCmd{app: a}
	return &cobra.Command{
		Use: "status [project | deployment]", Short: "Show the status of the cluster, a project or a deployment", Args: cobra.MaximumNArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			switch {
			case len(args) == 0:
				return s.cluster(ctx, c)
			case fsm.ValidID(args[0]):
				return s.deployment(ctx, c, args[0])
			}
			return s.project(ctx, c, args[0])
		}),
	}
}

func (s *statusCmd) cluster(ctx context.Context, c *client.Client) error {
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	s.app.CacheNodes(status.Peers)
	health, herr := c.MonitoringHealth(ctx)
	if s.app.JSON {
		out := clusterStatus{ClusterStatus: status}
		if herr == nil {
			out.Health, out.Alerts, out.Unknown, out.Backup = health.Status, health.Alerts, health.Unknown, health.Backup
			out.SharedBridge, out.UnreplicatedVolumes = health.SharedBridge, health.UnreplicatedVolumes
		} else {
			out.Unknown = herr.Error()
		}
		return s.app.PrintJSON(out)
	}
	if herr != nil { // an older node or a transient error: show the rest anyway
		health = api.MonitoringHealth{Status: "unknown: " + herr.Error()}
	}
	rows := [][]string{{"cluster", status.ID}, {"health", health.Status}, {"leader", cli.OrDash(status.Leader)}, {"term", fmt.Sprint(status.Term)},
		{"index", fmt.Sprintf("%d (on node %s)", status.Applied, status.Node)}}
	if b := health.Backup; b != nil {
		rows = append(rows, []string{"backup", backup.DescribeLast(*b)})
	}
	rows = append(rows, sharedBridgeRows(health.SharedBridge)...)
	rows = append(rows, volume.UnreplicatedRows(health.UnreplicatedVolumes)...)
	if status.Stale > 0 {
		rows = append(rows, []string{"state", fmt.Sprintf("may be stale (last synced %s ago): node %s cannot reach a leader", status.Stale.Std().Round(time.Second), status.Node)})
	}
	if err := s.app.Table(nil, rows); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Out)
	if err := s.app.Table(cluster.PeersHead, cluster.PeerRows(status.Peers)); err != nil {
		return err
	}
	cluster.PrintAlerts(s.app, health.Alerts)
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
	// UnreplicatedVolumes lists the volumes that would be lost with their node.
	UnreplicatedVolumes []string `json:"unreplicated_volumes,omitempty"`
}
