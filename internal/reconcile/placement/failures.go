package placement

import (
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
)

// lastFailure returns the failure of the project's most recent deployment that has run, or the zero value.
func (s *Scheduler) lastFailure(project string) fsm.Failure {
	for d := range s.State.DeploymentsOf(project, 0) {
		if d.Began() == 0 || d.Status == fsm.StatusRunning {
			continue
		}
		if d.Failure != nil {
			return *d.Failure
		}
		break
	}
	return fsm.Failure{}
}

// FailedBuilder returns the node on which the project's most recent deployment failed to pull or build for a reason
// outside the user's code, or "". It returns "" for a project with data, because the builder decides the image's platform.
func (s *Scheduler) FailedBuilder(d *fsm.Deployment) string {
	f := s.lastFailure(d.Project)
	external := []errs.Code{errs.GitFailed, errs.ImageMissing, errs.Unavailable, errs.DockerError, errs.DockerTimeout, errs.Stuck}
	if f.Phase != fsm.PhasePullingSource && f.Phase != fsm.PhaseBuilding || !slices.Contains(external, f.Code) ||
		MayHaveData(d) || slices.ContainsFunc(s.State.ActiveWorkloads(s.State.Project(d.Project)), MayHaveData) {
		return ""
	}
	return f.Node
}
