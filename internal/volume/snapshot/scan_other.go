//go:build !linux

package snapshot

import "os"

// trackWrites reports whether every later write to a file will update its ctime.
func trackWrites(*os.File) bool { return false }
