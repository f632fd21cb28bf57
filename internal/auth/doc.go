// Package auth hashes passwords with argon2id and throttles password guessing.
//
// A Checker limits concurrent hashing, because each hash needs 19 MiB of memory. A Guard counts failed attempts and
// delays the next ones. Both are safe for concurrent use and keep their state only in memory.
package auth
