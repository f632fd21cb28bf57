package deploy

import (
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

var isolateTasks = api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeService,
	Message: "block network access outside the preview for one-shot services and pre_start steps, unless they set x-kontiki.preview_tasks. " +
		"The other services can still reach any external system configured in the project's variables"}

// previewTasks describes how the preview deployment (next) handles its migrations. live may be nil.
func previewTasks(s *fsm.State, live, next *fsm.Deployment) []api.PlanChange {
	switch {
	case len(next.Spec.Container.Release) > 0 && s.PreviewMigrates(next):
		return []api.PlanChange{{Action: api.PlanUpdate, Kind: api.ChangeSetting, Name: "release",
			Message: "run the release command on the preview's database, without network access outside the preview"}}
	case len(next.Spec.Container.Release) > 0:
		return []api.PlanChange{{Action: api.PlanUpdate, Kind: api.ChangeSetting, Name: "release",
			Message: "skip the release command until the preview is promoted, because previews use the same variables as the live deployment"}}
	case hasNamedServices(live) && !next.IsImage():
		return []api.PlanChange{isolateTasks}
	}
	return nil
}

// WithPreviewServices completes the changes of a preview that is not built yet with the names of its services.
func WithPreviewServices(changes []api.PlanChange, services []string) []api.PlanChange {
	if len(services) == 0 || slices.Contains(changes, isolateTasks) {
		return changes
	}
	return append(changes, isolateTasks)
}

// taskLock returns a warning if a migration on a lost node blocks the migrations of the pending deployment (next).
func taskLock(s *fsm.State, next *fsm.Deployment) []api.PlanChange {
	err := s.CheckTaskLock(next)
	if err == nil || next.RollbackOf != "" && !s.Promotes(next) {
		return nil
	}
	return []api.PlanChange{{Action: api.PlanUpdate, Kind: api.ChangeService, Warning: true,
		Message: "the deployment will fail if it runs a migration: " + err.Message + "; " + err.Hint}}
}
