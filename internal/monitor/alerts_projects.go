package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func (o View) projectAlerts() []api.Alert {
	var out []api.Alert
	for p := range o.State.Projects("") {
		if a, is := projectAlert(p); is && !o.onlyPlannedDisruptions(p) {
			a.Message += skippedRollback(o.State, p)
			out = append(out, a)
		}
	}
	return out
}

// onlyPlannedDisruptions reports whether all of a project's services that are not healthy are databases with a planned disruption.
func (o View) onlyPlannedDisruptions(p *fsm.Project) (planned bool) {
	for _, w := range o.State.ActiveWorkloads(p) {
		health := o.State.HealthOf(w).Status
		if !w.Live() || health == "" || health == fsm.HealthHealthy {
			continue
		}
		g := o.State.GroupOf(w)
		if planned = g != nil && o.plannedDisruption(g, !health.Serving()); !planned {
			break
		}
	}
	return planned
}

// projectAlert returns the alert for a project's health. It is critical when no replica is known to serve requests.
func projectAlert(p *fsm.Project) (api.Alert, bool) {
	severity, kind := api.SeverityCritical, "project_"+string(p.Health.Status)
	switch {
	case fsm.IsPreviewName(p.Name): // a broken pull request is not an outage
		return api.Alert{}, false
	case p.Active == "" || p.Health.Status == "" || p.Health.Status == fsm.HealthHealthy || p.Stopped():
		return api.Alert{}, false
	case p.Health.Status == fsm.HealthDegraded:
		severity = api.SeverityWarning
	case p.Health.Status == fsm.HealthStarting: // raise one alert per outage, however often the container restarts during it
		kind = "project_unhealthy"
	}
	return api.Alert{Severity: severity, Kind: kind, Object: p.Name, Project: p.Name,
		Message: fmt.Sprintf("project %s is %s: %s", p.Name, p.Health.Status, cmp.Or(p.Health.Reason, "reason unknown")),
		Hint:    fmt.Sprintf("check the project's status, logs and repairs: kontiki status %s; kontiki logs %s; kontiki repairs --project %s", p.Name, p.Name, p.Name)}, true
}

// skippedRollback returns a sentence that says why an unhealthy project with a rollback window is not rolled back, or "".
func skippedRollback(s *fsm.State, p *fsm.Project) string {
	if live := s.ActiveOf(p); live == nil || live.Spec.RollbackWindow == 0 {
		return ""
	}
	for _, w := range s.ActiveWorkloads(p) {
		if slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool { return !i.Status.Serving() }) {
			if err := s.CheckAutomaticRollback(w); err != nil {
				return ". It cannot be rolled back automatically: " + errs.From(err).Message
			}
		}
	}
	return ""
}

func (o View) stuckAlerts() []api.Alert {
	var out []api.Alert
	for _, d := range o.Stuck {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "stuck", Object: d.Deployment, Project: d.Project,
			Message: fmt.Sprintf("a deployment of project %s is stuck: no progress in phase %s for %s", d.Project, d.Phase, d.Idle.Std()),
			Hint:    "the deployment is retried automatically. View its log with kontiki logs " + d.Deployment + ", or cancel it with kontiki cancel " + d.Deployment})
	}
	return out
}
