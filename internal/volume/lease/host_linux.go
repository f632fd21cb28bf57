package lease

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// linuxHost recognizes a container's processes by their control group, whose name contains the container's ID.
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
	if err != nil || !inContainer(os.Getpid(), []string{id}) {
		return nil, errors.Join(errors.New("the Docker engine does not put containers in control groups, so the watchdog cannot find their processes"), err)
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

func (linuxHost) Signal(containers []string, kill bool) (found int, failed error) {
	if len(containers) == 0 {
		return 0, nil
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return 0, fmt.Errorf("failed to list processes: %w", err)
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || !inContainer(pid, containers) {
			continue
		}
		if found++; kill {
			failed = errors.Join(failed, killProcess(pid, containers))
		}
	}
	return found, failed
}

// HasProcesses reports whether a container has processes on this machine.
func HasProcesses(container string) (bool, error) {
	found, err := linuxHost{}.Signal([]string{container}, false)
	return found > 0, err
}

// killProcess checks the process again once it holds a pidfd, because its ID may have been reused.
func killProcess(pid int, containers []string) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return fmt.Errorf("failed to open process %d: %w", pid, err)
	}
	defer p.Release()
	if !inContainer(pid, containers) {
		return nil
	}
	if err := p.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("failed to kill process %d: %w", pid, err)
	}
	return nil
}

// shortID is the length of an abbreviated container ID. Anything shorter could match unrelated processes.
const shortID = 12

func inContainer(pid int, containers []string) bool {
	groups, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup") // fails if the process has exited
	// Only a zombie can be in a deleted group.
	return err == nil && !strings.Contains(string(groups), " (deleted)") && slices.ContainsFunc(containers, func(id string) bool { return len(id) >= shortID && strings.Contains(string(groups), id) })
}
