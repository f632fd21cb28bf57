//go:build !linux

package disk

// Preallocate does nothing outside Linux.
func Preallocate(string, int64) {}
