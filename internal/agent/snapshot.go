package agent

import (
	"context"
	"fmt"

	"kontiki/fsm"
)

// snapshotFirst snapshots the project's volumes and waits for the result, if the deployment enables snapshots. It is
// called before a deployment runs a migration or replaces a container that has volumes. Restarts, starts and scaling
// need no snapshot, because they run no new code.
func (a *Agent) snapshotFirst(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	s := a.cfg.Replica.State()
	owner := s.Owner(d)
	if a.cfg.Apps.Snapshot == nil || owner == nil || d.Status != fsm.StatusRunning || d.Preview || owner.Operation != "" || !owner.Spec.Snapshots.Enabled() ||
		!d.HasVolumes() && s.TaskCount(d) == 0 {
		return nil
	}
	numbers, err := a.cfg.Apps.Snapshot(ctx, owner)
	for _, n := range numbers {
		log.line("info", fmt.Sprintf("created snapshot %d of the project's volumes", n))
	}
	return err
}
