// Package fsm implements Kontiki's replicated state: the objects, the commands that change them, and the deterministic
// Apply that every node runs on the same log.
//
// Apply depends only on the state and the entry, never on a clock, randomness, I/O or map iteration order. It returns
// errors for malformed input and never panics. The state machine is also the workflow engine: when a report completes a
// phase of a deployment, Apply moves the deployment to the next phase.
//
// Apply, Snapshot and Restore are called from one goroutine (Raft's). Everything else is safe for concurrent use. A
// State is a consistent, immutable view. The objects that it returns are shared and must not be modified.
package fsm
