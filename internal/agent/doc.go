// Package agent runs the work that the committed state assigns to this node: the steps of running deployments, the
// switch to a newly active deployment, and repairs. It makes no decisions.
//
// Every effect is an idempotent Ensure: inspect, apply the difference, verify. Resuming therefore needs no special
// code: a starting agent runs the steps that are assigned and not yet reported, however far a killed process got with
// them. A report is bound to a deployment, phase, attempt and node. The state machine rejects a late one, and the agent
// drops it.
//
// Concurrency: one goroutine watches the state and starts a goroutine per job. A job's context is canceled when the
// state no longer needs the job. Run returns when all jobs have returned.
package agent
