// Package mirror projects the committed state into PostgreSQL, for people who read it with SQL and for history that the
// cluster itself no longer keeps. Postgres is a mirror and never a source: nothing in Kontiki waits for it or believes it.
//
// Only the leader writes. A transaction moves the mirror from one log index to another: what changed between the two is
// read from the state's own tables when it is written, so nothing is queued while Postgres is away. Its first statement
// locks the one row of mirror_state and checks the cluster, the index and the writer's term; its last one moves the index.
// That is the fence: whatever happens to a connection, a process or a COMMIT, everything is there once and in order, and
// a leader that was paused cannot write after its successor.
//
// Every row can be compared with the state at the mirror's index; the writer does so all the time, a little at a once, and
// mends what differs. Rows of what the cluster has forgotten carry a checksum instead: a change to them is reported.
//
// A Mirror's methods are safe for concurrent use, but Run runs once at a time. One goroutine, that of Run, writes.
package mirror
