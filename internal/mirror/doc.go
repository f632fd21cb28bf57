// Package mirror copies the committed state into PostgreSQL, for SQL queries and for history that the cluster no longer
// keeps. The mirror is never a source of truth: nothing in Kontiki waits for it or depends on it.
//
// Only the leader writes. Each transaction advances the mirror from one log index to another. The changes are read from
// the state at write time, so nothing is queued while PostgreSQL is down. The first statement locks the single row of
// mirror_state and checks the cluster, index and writer's term; the last one advances the index. This fencing ensures
// that every change is written once and in order, whatever happens to a connection, process or COMMIT, and that a
// paused leader cannot write after its successor.
//
// The writer continuously compares rows with the state in small batches and repairs differences. Rows whose objects the
// cluster has deleted carry a checksum instead, and changes to them are reported.
//
// A Mirror's methods are safe for concurrent use, but only one Run may be active. Only Run's goroutine writes.
package mirror
