//go:build !linux

package lease

import "errors"

var errNotLinux = errors.New("the watchdog requires Linux")

func openHost() (Host, error) { return nil, errNotLinux }

func hostClock() (Instant, error) { return Instant{}, errNotLinux }
