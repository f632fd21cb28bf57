// Package secret keeps one node's keys for values that only nodes may read, seals and opens such values, and masks them
// in what is written for people.
//
// A Sealer does that for the cluster's state: it gets keys that its node lacks from the others, gives them new ones, and
// seals everything anew when the key is rotated.
//
// A key is 32 random bytes for AES-256-GCM. Its ID is derived from a hash of it, so an ID says nothing about the key and
// two keys never share one. On disk a key is <dir>/<ID>.key, readable by the owner only, with a checksum.
//
// A sealed value (a box) is bound to a scope, such as "env/PASSWORD": a box that somebody moves to another place does not
// open there. Values are padded to a multiple of 32 bytes, so a box says little about their length.
//
// Keys and opened values are not wiped from memory: the garbage collector copies what it likes, and whoever reads this
// process's memory has the keys anyway. Nonces are random, which is sound for 2^32 values under one key; rotating it
// starts anew.
//
// Everything here is safe for concurrent use, by one process per directory.
package secret
