package monitor

import "kontiki/fsm"

// jobs exports the metrics of jobs. The label is not called job, because Prometheus sets that label itself.
func (x *collector) jobs(e emitter, state *fsm.State) {
	for j := range state.Jobs() {
		labels := []label{{"project", j.Project}, {"name", j.Spec.Name}}
		failed, running := 0.0, 0.0
		if failedRun(j) != nil {
			failed = 1
		}
		if r := j.Unfinished(); r != nil && r.Status == fsm.JobRunning {
			running = 1
		}
		e.send("kontiki_job_failed", failed, labels...)
		e.send("kontiki_job_running", running, labels...)
		e.send("kontiki_job_last_success_timestamp_seconds", float64(j.LastSuccess)/1000, labels...)
	}
}
