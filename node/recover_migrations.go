package node

import (
	"fmt"
	"slices"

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
		out = append(out, fmt.Sprintf("deployment #%d of project %s is cancelled, because its migration may have run already; deploy the project's current source", d.Number, d.Project))
	}
	return out
}
