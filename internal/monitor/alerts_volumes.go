package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// failoverCommand returns the command that restores a removed node's volume together with the project's others there, or "".
func failoverCommand(s *fsm.State, p *fsm.Project, r fsm.VolumeRecord) string {
	if s.Node(r.Node) != nil {
		return ""
	}
	if plan := s.PlanFailover(p, r.Node, "", 0); plan.Refused != nil || !slices.Contains(plan.Volumes, r.Name) {
		return ""
	}
	return "kontiki node failover " + r.Node + " " + p.Name
}

// volumeAlerts returns an alert for each project whose live deployment needs a volume that is missing. During a
// restore, the alert lasts until the restored data is in place.
func (o View) volumeAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		var missing, commands []string
		var discard string
		restoring := 0
		var steps string
		for _, r := range p.Volumes {
			if r.Missing == "" {
				continue
			}
			if !o.State.VolumeInUse(p.Name, r.Name) {
				if p.AwaitsRecovery(r) && r.RestoreError != "" { // it may belong to a service that is newer than the backup
					out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "volume_missing", Object: p.Name + "/" + r.Name, Project: p.Name,
						Message: fmt.Sprintf("project %s: unused volume %s is missing (%s)", p.Name, r.Name, r.RestoreError),
						Hint:    "fix the cause, and wait for the next attempt. For other options, run: kontiki volume list " + p.Name})
				}
				continue
			}
			if len(o.State.StandbyNodes(p.Name, r.Name)) > 0 { // a standby has the data, so neither a restore nor an empty volume would be right
				if stopped(o.State, p, r.Name) { // a running database has its own alerts
					out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "volume_missing", Object: p.Name + "/" + r.Name, Project: p.Name,
						Message: fmt.Sprintf("project %s: volume %s is missing on node %s, but its standbys have the data", p.Name, r.Name, r.Node),
						Hint:    "start the database, so that a standby takes over: kontiki start " + p.Name})
				}
				continue
			}
			problem := o.State.RecoveryProblem(p, r)
			if p.Restoring(r) && r.RestoreError == "" && stopped(o.State, p, r.Name) { // no alert: the restore is only waiting for the service to be started
				continue
			}
			reason := r.Missing
			if problem != "" {
				reason = problem
			} else if r.Adopt || p.Restoring(r) || o.State.Recovering(p, r) {
				reason, restoring = "a restore is in progress", restoring+1
			}
			steps = cmp.Or(steps, o.State.RecoverySteps(p, r))
			missing = append(missing, fmt.Sprintf("volume %s is missing on node %s (%s)", r.Name, r.Node, reason))
			commands = append(commands, cmp.Or(o.State.RestoreCopyCommand(p, r), o.State.RollForwardCommand(p, r), failoverCommand(o.State, p, r), "a command from kontiki volume list "+p.Name))
			discard = fmt.Sprintf("kontiki volume accept-empty %s --volume %s --node %s", p.Name, r.Name, r.Node)
		}
		if len(missing) > 1 {
			discard = "kontiki volume accept-empty " + p.Name + " --volume NAME"
		}
		slices.Sort(commands)
		hint := fmt.Sprintf("if Docker's disk or data root has changed, put it back first. Otherwise, restore the data with %s, or start without the data with %s", strings.Join(slices.Compact(commands), " and "), discard)
		if restoring == len(missing) {
			hint = "wait for the restore; follow it with kontiki volume list " + p.Name
		}
		if len(missing) > 0 {
			out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "volume_missing", Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("project %s: %s", p.Name, strings.Join(missing, "; ")),
				Hint:    cmp.Or(steps, hint)})
		}
	}
	return out
}

// stopped reports whether all services that mount a volume are stopped.
func stopped(s *fsm.State, p *fsm.Project, volume string) bool {
	return !slices.ContainsFunc(s.ActiveWorkloads(p), func(w *fsm.Deployment) bool {
		return !w.Stopped && slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == volume })
	})
}
