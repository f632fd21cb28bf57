// Package cluster runs Raft on a node. It opens the log, takes part in elections, forwards proposals to the leader,
// provides linearizable reads, runs the leader's tasks and changes the membership. It treats the replicated state as a
// StateMachine that takes commands and returns results.
//
// Other packages use a Cluster and never Raft directly. Design trade-offs are documented where they apply: propose.go
// (one entry in flight), forward.go (lost responses), integrity.go and highwater.go (corruption that bolt does not
// detect) and disk_stall.go (a leader whose disk hangs).
//
// All exported methods are safe for concurrent use, except that Run and ManageMembers are long-running loops, each of
// which must have only one caller. A single goroutine, the dispatcher, passes commands to Raft or to the leader, in
// queue order. Once Close or Kill has returned, all of the package's goroutines have exited.
package cluster
