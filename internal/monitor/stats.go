package monitor

import (
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

const (
	hour = fsm.Time(60 * 60 * 1000)
	day  = 24 * hour
)

// Summarize totals the nodes' reports to the leader.
func Summarize(leader *api.LeaderStatus) (sum api.ContainerStats, zombies map[string]int) {
	zombies = map[string]int{}
	for _, n := range leader.Nodes {
		sum.Add(n.Containers)
		for kind, count := range n.Zombies {
			zombies[string(kind)] += count
		}
	}
	return sum, zombies
}

// Count returns the statistics that derive from the state alone, for the projects that include accepts.
func Count(state *fsm.State, include func(project string) bool) api.Stats {
	out := api.Stats{Projects: map[fsm.HealthStatus]int{}, Repairs: map[fsm.RepairKind]int{}, Deployments: deploymentStats(state, include)}
	for p := range state.Projects("") {
		if p.Active != "" && include(p.Name) {
			out.Projects[healthOf(p)]++
		}
	}
	for r := range state.Repairs() {
		if r.State == fsm.StepDone && include(r.Project) {
			out.Repairs[r.Kind]++
		}
	}
	return out
}

// healthOf returns the health of a live project, or unknown if none is recorded yet.
func healthOf(p *fsm.Project) fsm.HealthStatus {
	if p.Health.Status == "" {
		return fsm.HealthUnknown
	}
	return p.Health.Status
}

func deploymentStats(state *fsm.State, of func(project string) bool) api.DeploymentStats {
	out := api.DeploymentStats{ByPhase: map[fsm.Phase]int{}, ByStatus: map[fsm.Status]int{}}
	var lastHour, lastDay tally
	for d := range fsm.Numbered(state.Deployments("")) {
		if !of(d.Project) {
			continue
		}
		out.ByPhase[d.Phase]++
		out.ByStatus[d.Status]++
		if state.LogTime-d.FinishedAt > day {
			continue // too old for either period: the deployment failed or went live no later than FinishedAt
		}
		at := outcomeOf(d)
		if at == nil {
			continue
		}
		if state.LogTime-at.At <= hour {
			lastHour.add(d, at)
		}
		if state.LogTime-at.At <= day {
			lastDay.add(d, at)
		}
	}
	out.LastHour, out.LastDay = lastHour.stats(), lastDay.stats()
	return out
}

// outcomeOf returns the timeline event at which a deployment failed or went live, or nil if it is in progress.
// FinishedAt cannot be used: it changes when a deployment is replaced.
func outcomeOf(d *fsm.Deployment) *fsm.Event {
	i := slices.IndexFunc(d.Events, func(e fsm.Event) bool { return e.Phase == fsm.PhaseActive || e.Phase == fsm.PhaseFailed })
	if i < 0 {
		return nil
	}
	return &d.Events[i]
}

// succeeded reports whether a finished deployment was successful.
func succeeded(d *fsm.Deployment) bool {
	return d.Status != fsm.StatusFailed && d.Status != fsm.StatusCancelled
}

// tally counts deployment outcomes.
type tally struct {
	out  api.OutcomeStats
	took fsm.Millis
}

func (t *tally) add(d *fsm.Deployment, at *fsm.Event) {
	switch {
	case d.Status == fsm.StatusCancelled:
	case succeeded(d):
		t.out.Succeeded++
		t.took += fsm.Millis(max(0, at.At-d.StartedAt))
	default:
		t.out.Failed++
	}
}

func (t *tally) stats() api.OutcomeStats {
	out := t.out
	out.SuccessRate = 1
	if ended := out.Succeeded + out.Failed; ended > 0 {
		out.SuccessRate = float64(out.Succeeded) / float64(ended)
	}
	if out.Succeeded > 0 {
		out.MeanDuration = t.took / fsm.Millis(out.Succeeded)
	}
	return out
}
