package lease

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/internal/base/cgroup"
)

type linuxHost struct{ boot string }

func thisBoot() (linuxHost, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return linuxHost{}, fmt.Errorf("failed to read the boot ID: %w", err)
	}
	return linuxHost{strings.TrimSpace(string(boot))}, nil
}

func hostClock() (Instant, error) {
	h, err := thisBoot()
	if err != nil {
		return Instant{}, err
	}
	return h.Now()
}

func openHost() (Host, error) {
	// A container's host name is the start of its ID, so the watchdog can check that it would find a container.
	id, err := os.Hostname()
	own, failed := cgroup.Processes(id)
	if !slices.Contains(own, os.Getpid()) {
		return nil, errors.Join(errors.New("the Docker engine does not put containers in control groups, so the watchdog cannot find their processes"), err, failed)
	}
	return thisBoot()
}

func (h linuxHost) Now() (Instant, error) {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		return Instant{}, fmt.Errorf("failed to read the clock: %w", err)
	}
	return Instant{h.boot, time.Duration(t.Nano())}, nil
}

func (linuxHost) Signal(containers []string, kill bool) (found int, err error) {
	if kill {
		return cgroup.Kill(containers...)
	}
	pids, err := cgroup.Processes(containers...)
	return len(pids), err
}
