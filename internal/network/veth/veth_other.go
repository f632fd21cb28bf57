//go:build !linux

package veth

import (
	"net/netip"
	"syscall"
)

// Find always fails: on this system, containers run in a virtual machine.
func Find(int, netip.Addr) (Link, error) { return 0, errNotAttached }

// Exists always reports false.
func (Link) Exists(syscall.RawConn) bool { return false }
