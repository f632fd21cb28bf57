// Package static stores the releases of static sites on a node's disk, manages the links to the current ones, and
// serves them over HTTP.
//
//	<data>/static/<project>/releases/<deployment>/…               immutable
//	<data>/static/<project>/names/<deployment>            which files that release has
//	<data>/static/<project>/current -> releases/<deployment>
//	<data>/www/<project> -> ../static/<project>/current
//
// Sites modifies the disk. Every Ensure method is idempotent: it changes only what differs, and can be killed at any
// point and run again. A release appears atomically, complete and durable. Links are replaced with rename(2), so a link
// is never missing before LeaveCurrent or RemoveProject. Links are never followed, and foreign files in the
// place of a directory or link are moved aside, not deleted. Only one process may own a data directory.
// Sites is safe for concurrent use: changes to one project are serialized, and reads never block.
//
// Server only reads, needs no Sites and may run in other processes. It is safe for concurrent use.
package static
