//go:build !linux || race

package rawconn

import "syscall"

// The race detector needs package syscall's wrappers, which tell it that a write happens before the matching read.

// Read reads from a non-blocking socket. It returns syscall.EAGAIN if there is no data.
func Read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

func write(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }
