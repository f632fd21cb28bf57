// Package cgroup finds and kills a container's processes without its engine. It recognizes them by their control group, whose name
// contains the container's ID, and sees only those in this process's PID namespace.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

var proc = os.DirFS("/proc")

// Processes returns the IDs of the containers' processes. It finds none outside Linux, where containers run in a virtual machine.
func Processes(containers ...string) ([]int, error) {
	if len(containers) == 0 || runtime.GOOS != "linux" {
		return nil, nil
	}
	return processes(proc, containers)
}

func processes(proc fs.FS, containers []string) (pids []int, err error) {
	entries, err := fs.ReadDir(proc, ".")
	if err != nil {
		return nil, fmt.Errorf("failed to list processes: %w", err)
	}
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && runsIn(proc, pid, containers) {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// HasProcesses reports whether a container has processes on this machine.
func HasProcesses(container string) (bool, error) {
	pids, err := Processes(container)
	return len(pids) > 0, err
}

// Kill kills the containers' processes, and returns how many it found. It does not wait for them to exit.
func Kill(containers ...string) (found int, err error) {
	pids, err := Processes(containers...)
	for _, pid := range pids {
		err = errors.Join(err, kill(pid, containers))
	}
	return len(pids), err
}

// kill checks the process again once it holds a pidfd, because its ID may have been reused.
func kill(pid int, containers []string) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return fmt.Errorf("failed to open process %d: %w", pid, err)
	}
	defer p.Release()
	if !runsIn(proc, pid, containers) {
		return nil
	}
	if err := p.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("failed to kill process %d: %w", pid, err)
	}
	return nil
}

// shortID is the length of an abbreviated container ID. Anything shorter could match unrelated processes.
const shortID = 12

// runsIn reports whether a process belongs to one of the containers and has not exited.
func runsIn(proc fs.FS, pid int, containers []string) bool {
	read := func(name string) string {
		text, _ := fs.ReadFile(proc, strconv.Itoa(pid)+"/"+name) // fails if the process has exited
		return string(text)
	}
	groups := read("cgroup")
	if !slices.ContainsFunc(containers, func(id string) bool { return len(id) >= shortID && strings.Contains(groups, id) }) {
		return false
	}
	// A process also shows as a zombie if only its main thread has exited. Only a zombie can be in a deleted group.
	status := read("status")
	exited := strings.Contains(status, "\nState:\tZ") && strings.Contains(status, "\nThreads:\t1\n")
	return !exited && !strings.Contains(groups, " (deleted)")
}
