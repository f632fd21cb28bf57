//go:build !linux

package lease

import "errors"

var errNotLinux = errors.New("the watchdog requires Linux")

func openHost() (Host, error) { return nil, errNotLinux }

func hostClock() (Instant, error) { return Instant{}, errNotLinux }

// HasProcesses returns false, because the containers of another system run in a virtual machine.
func HasProcesses(string) (bool, error) { return false, nil }
