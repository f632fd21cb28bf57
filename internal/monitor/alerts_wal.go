package monitor

import (
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// walAlerts returns alerts for WAL that cannot be archived, was dropped, or was left out by a restore.
func (o View) walAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		var failing, dropped, incomplete, hints []string
		var restoredAt fsm.Time
		for _, r := range p.Volumes {
			add := p.VolumeWriters[r.Name].AddCommand(p.Name, r.Name)
			if x, inUse := o.State.PendingReplay(p, r, o.now()), o.State.VolumeInUse(p.Name, r.Name); x != nil {
				incomplete = append(incomplete, fmt.Sprintf("the database in volume %s was recovered up to %s (%s)", r.Name, alertTime(x.Until), x.Error))
				hint := api.RecoverCommitsHint(p.Name, o.State.PostgresServiceOf(p, r.Name), 0)
				switch {
				case o.State.VolumeSnapshot(p.Name, x.Snapshot) == nil: // an earlier base may still reach them
				case !inUse && add == "":
					hint = fsm.DatabaseFirst(p.Name)
				case !inUse:
					hint = "stop the project, run `" + add + "`, and follow its warning"
				default:
					hint = "to see whether there are later commits, and how to recover them, run: " + strings.TrimSpace("kontiki db status "+p.Name+" "+o.State.PostgresServiceOf(p, r.Name))
				}
				if !inUse && o.State.VolumeSnapshot(p.Name, x.Snapshot) != nil {
					hint += fmt.Sprintf(". To give up those commits instead, run: kontiki volume delete-snapshot %s %d", p.Name, x.Snapshot)
				}
				hints = append(hints, hint)
				restoredAt = max(restoredAt, x.RestoredAt)
			}
		}
		for _, x := range o.State.ArchiveProblems(p) {
			if x.Failing != "" {
				failing = append(failing, fmt.Sprintf("%s (on node %s)", x.Failing, x.Node))
			}
			if x.Gap != "" {
				dropped = append(dropped, fmt.Sprintf("%s (on node %s)", x.Gap, x.Node))
			}
		}
		if len(failing) > 0 {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertWALFailing, Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("the WAL of project %s is not being archived: %s", p.Name, strings.Join(failing, "; ")),
				Hint:    "fix the cause; the WAL is sent as soon as possible. To see where it is: kontiki db status " + p.Name})
		}
		if len(dropped) > 0 {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertWALGap, Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("project %s dropped WAL, so some times may not be recoverable: %s", p.Name, strings.Join(dropped, "; ")),
				Hint:    "check the node and its free disk space. To see the recoverable range: kontiki db status " + p.Name})
		}
		if len(incomplete) > 0 {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertWALReplayIncomplete, Object: p.Name, Project: p.Name, OccurredAt: restoredAt,
				Message: fmt.Sprintf("project %s was restored without its latest commits: %s", p.Name, strings.Join(incomplete, "; ")),
				Hint:    strings.Join(hints, "; ")})
		}
	}
	return out
}
