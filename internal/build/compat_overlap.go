package build

import (
	"kontiki/fsm"
	"kontiki/internal/config/compose"
)

// lostOverlap returns a warning for each service of app that no longer overlaps with its replacement, if version 0.3.0 may have
// inferred the overlap. This version infers none at any level, because two servers on one volume can corrupt its data.
func (a application) lostOverlap(state *fsm.State, app *compose.App) (warnings []string) {
	for _, s := range app.Services {
		live := a.liveService(state, s.Name)
		if live != nil && live.Spec.Container.Overlap && !live.OverlapRequested && !live.OneShot && !s.OneShot && state.WithEdits(a.d, s.Service).Spec.Exclusive() {
			warnings = append(warnings, "service "+s.Name+" now stops before its replacement starts, which causes downtime. "+
				"If two containers can safely share its volumes, set deploy.update_config.order to start-first")
		}
	}
	return warnings
}
