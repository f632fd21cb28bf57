package agent

import (
	"context"
	"fmt"

	"kontiki/fsm"
)

// snapshotFirst waits for a snapshot of the project's volumes before a deployment runs a migration or replaces a container
// that has volumes, if the deployment enables snapshots. Restarts, starts and scaling run no new code and need none.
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
