// Package reconcile decides what the leader does. Plan and its helpers are pure functions: they take the committed
// state and the leader's observations, and return commands in a deterministic order. They do no I/O, read no clock and
// never compare the clocks of two machines: every duration in an Observation was measured by this leader.
//
// Loop is a thin wrapper that observes, plans and proposes for as long as this node is the leader. Its only side
// effects are proposals, so a deposed leader can do no harm.
package reconcile
