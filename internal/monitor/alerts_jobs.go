package monitor

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// jobStartLimit is how long a run may wait for a node before it counts as missed, in milliseconds.
const jobStartLimit = 60_000

// jobAlerts reports the jobs that have failed or missed a run, and have not succeeded since.
func (o View) jobAlerts() (out []api.Alert) {
	for j := range o.State.Jobs() {
		if !o.State.JobEnabled(j) {
			continue
		}
		add := func(kind, message, hint string) {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: kind, Object: j.Key(), Project: j.Project,
				Message: fmt.Sprintf("project %s: job %s %s", j.Project, j.Spec.Name, message), Hint: fmt.Sprintf(hint, j.Project+" "+j.Spec.Name)})
		}
		if r := failedRun(j); r != nil {
			result := "failed"
			if r.Status == fsm.JobUnknown {
				result = "has an unknown result"
			}
			hint := "view the output with kontiki jobs logs %[1]s, or rerun the job with kontiki jobs run %[1]s"
			if r.NodeLost {
				hint = "it may still be running, and is reported when its node returns; before you rerun it, check kontiki jobs history %s"
			}
			add("job_failed", result+": "+r.Message, hint)
		}
		if r := j.Unfinished(); r != nil && r.Node == "" && o.now()-r.CreatedAt > jobStartLimit {
			cause, hint := "no eligible node", "check the nodes with kontiki peers"
			if reason := o.State.JobWaitsFor(j); reason != "" {
				cause, hint = reason, "check the project with kontiki status "+j.Project
			} else if w := o.State.Deployment(j.Deployment); w != nil {
				if nodes := o.State.MountedDataNodes(w, nil); len(nodes) > 0 {
					cause += ", and it must run on " + nodes[0] + ", which has the host path or driver volume that it mounts"
				}
			}
			add("job_missed", "cannot start: "+cause, hint+", or view the job's history with kontiki jobs history %s")
		} else if r := missedRun(j); r != nil {
			add("job_missed", "did not run on schedule: "+r.Message, "view the job's history with kontiki jobs history %[1]s, or run it now with kontiki jobs run %[1]s")
		}
	}
	return out
}

// failedRun returns the job's last run that did not succeed and was not retried, unless a later run has succeeded.
func failedRun(j *fsm.Job) *fsm.JobRun {
	return sinceSuccess(j, func(r *fsm.JobRun) bool {
		retry := j.Retry(r)
		return (r.Status == fsm.JobFailed || r.Status == fsm.JobUnknown) && (retry == nil || retry.Status == fsm.JobCancelled)
	})
}

// missedRun returns the job's last missed or skipped run, unless a later run has succeeded.
func missedRun(j *fsm.Job) *fsm.JobRun {
	return sinceSuccess(j, func(r *fsm.JobRun) bool { return r.Status == fsm.JobMissed || r.Status == fsm.JobSkipped })
}

func sinceSuccess(j *fsm.Job, match func(*fsm.JobRun) bool) *fsm.JobRun {
	for _, r := range slices.Backward(j.Runs) {
		if r.Status == fsm.JobSucceeded {
			break
		}
		if match(&r) {
			return &r
		}
	}
	return nil
}
