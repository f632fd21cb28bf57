package deploy

import (
	"fmt"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

// defaultLimitChanges lists the cluster's default limits that apply to next, but differ from those of the live deployment.
func defaultLimitChanges(s *fsm.State, next *fsm.Deployment) (changes []api.PlanChange) {
	before, after := next.Spec.Container, next.Spec.Container
	before.DefaultLimits = fsm.Resources{}
	if live := s.ActiveOf(s.Project(next.Project)); live != nil && !next.Preview {
		before.DefaultLimits = live.Spec.Container.DefaultLimits
	}
	was, now := before.EffectiveDefaults(), after.EffectiveDefaults()
	add := func(setting string, was, now int64, text string) {
		change := api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeSetting, Name: setting,
			Message: fmt.Sprintf("limit containers without a limit of their own to %s (the cluster's %s)", text, setting)}
		if now == 0 {
			change.Message = "remove the limit that came from the cluster's " + setting
		}
		if was != now {
			changes = append(changes, change)
		}
	}
	add("default_memory", was.Memory, now.Memory, bytesize.Format(now.Memory))
	add("default_cpus", was.MilliCPU, now.MilliCPU, fmt.Sprintf("%g CPUs", float64(now.MilliCPU)/1000))
	return changes
}
