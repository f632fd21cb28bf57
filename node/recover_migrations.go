package node

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/fsm"
)

// pendingMigrations returns the deployments in progress that have yet to run a migration, or probably have one once they are built. A restored
// or recovered state may not know that they have done so since, and that later deployments have migrated the data further.
func pendingMigrations(s *fsm.State) (out []*fsm.Deployment) {
	declares := func(w *fsm.Deployment) bool { return len(w.Spec.Container.Release) > 0 || w.OneShot && !w.IsJob() }
	pending := func(w *fsm.Deployment) bool {
		return !w.Status.Terminal() && !w.Stopped && s.RunsTasks(w) && declares(w) && (!w.IsImage() || w.Tasks.Done < s.TaskCount(w))
	}
	for p := range s.Projects("") {
		for d := range s.DeploymentsOf(p.Name, 0) {
			if d.Status.Terminal() || d.Preview {
				continue
			}
			expected := !d.ServicesKnown() && s.RunsTasks(d) && slices.ContainsFunc(s.Workloads(s.ActiveOf(p)), declares)
			if expected || slices.ContainsFunc(s.Workloads(d), pending) {
				out = append(out, d)
			}
		}
	}
	return out
}

// cancelMigrations returns the commands that cancel the pendingMigrations.
func cancelMigrations(s *fsm.State) (out []fsm.Body) {
	for _, d := range pendingMigrations(s) {
		out = append(out, fsm.DeploymentCancel{ID: d.ID})
	}
	return out
}

// migrationWarnings says what cancelMigrations does.
func migrationWarnings(s *fsm.State) (out []string) {
	for _, d := range pendingMigrations(s) {
		warning := fmt.Sprintf("deployment #%d of project %s is cancelled, because its migration may have run already, fully or in part. "+
			"Check the data before you deploy the project's current source", d.Number, d.Project)
		for _, v := range s.VolumeSnapshots(d.Project) {
			if w := s.Deployment(v.Deployment); w != nil && w.CreatedBy() == d.ID && v.Status == fsm.SnapshotComplete {
				warning += fmt.Sprintf("\n  snapshot %d has %s from before that deployment, without any later writes. If it still has a copy, you can run: kontiki volume restore %s --snapshot %[1]d",
					v.Number, strings.Join(v.Volumes, ", "), d.Project)
			}
		}
		out = append(out, warning)
	}
	return out
}
