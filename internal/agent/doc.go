// Package agent runs the work that the committed state assigns to this node: the steps of running deployments, the
// switch to a newly active deployment, and repairs. It makes no decisions.
//
// Every effect is an idempotent Ensure: inspect, apply the difference, verify. Resuming therefore needs no special
// code: a starting agent runs the steps that are assigned and not yet reported, regardless of how much of each step a
// killed process completed. A report is bound to a deployment, phase, attempt and node. The state machine rejects an
// outdated report, and the agent then discards it.
//
// Concurrency: one goroutine watches the state and starts a goroutine per job. A job's context is canceled when the
// state no longer needs the job. Run returns when all jobs and health checks have returned.
package agent
