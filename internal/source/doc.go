// Package source handles user uploads: it packs folders, reads archives safely and builds site manifests.
//
// Walk is the only function that reads untrusted archives. All unpacking goes through it, so a name, type, size or
// compression ratio that it rejects never reaches the disk. A Manifest describes the result of unpacking; a tree is
// valid if it matches its manifest exactly.
//
// The functions are stateless and safe for concurrent use. They read files only through ReadAt, so calls may share a
// file.
package source
