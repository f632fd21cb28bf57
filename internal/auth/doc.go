// Package auth keeps passwords as argon2id hashes, and makes guessing them slow.
//
// A Checker compares few passwords at a time, for each takes 19 MiB of memory. A Guard counts the attempts that failed and
// says how long the next one has to wait. Both may be used by any number of goroutines, and neither keeps anything on disk.
package auth
