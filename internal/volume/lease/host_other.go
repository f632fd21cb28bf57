//go:build !linux

package lease

import "errors"

func openHost() (Host, error) { return nil, errors.New("the watchdog requires Linux") }
