package api

import "kontiki/fsm"

// Jobs lists the jobs of a project.
type Jobs struct {
	Items []Job `json:"items"` // sorted by name
}

// Job is a job of a project's live deployment, or a removed job whose last run has not finished.
type Job struct {
	Project string `json:"project"`
	fsm.JobSpec
	// NextRun is the next scheduled time. It is 0 if the job has no schedule or is suspended.
	NextRun fsm.Time `json:"next_run,omitzero"`
	// Suspended is set if the job or the project is stopped, or if the live deployment no longer has the job.
	Suspended bool `json:"suspended,omitempty"`
	// Stopped is set if the job was stopped by name.
	Stopped     bool         `json:"stopped,omitempty"`
	LastSuccess fsm.Time     `json:"last_success,omitzero"`
	Runs        []fsm.JobRun `json:"runs"` // the unfinished runs and the last fsm.KeepJobRuns finished ones, newest first
}
