// Package secret stores a node's encryption keys, encrypts (seals) and decrypts (opens) secret values, and masks them
// in output.
//
// A Sealer does this for the cluster state: it fetches missing keys from other nodes, distributes new keys, and
// re-encrypts everything when the key is rotated.
//
// A key is 32 random bytes for AES-256-GCM. Its ID is derived from its hash, so IDs are unique and reveal nothing about
// the key. A key is stored with a checksum in <dir>/<ID>.key, readable only by the owner.
//
// A sealed value (a box) is bound to a scope such as "env/PASSWORD", so it cannot be decrypted if it is copied
// elsewhere. Values are padded to a multiple of 32 bytes to hide their exact length.
//
// Keys and decrypted values are not wiped from memory: the runtime may copy them, and anyone who can read the process's
// memory has the keys anyway. Nonces are random, which is safe for 2^32 values per key; rotation resets that count.
//
// The package is safe for concurrent use by one process per directory.
package secret
