//go:build !linux

package volume

import "golang.org/x/sys/unix"

// Sync makes the content of the volumes below root durable.
func Sync(string) error { return unix.Sync() }
