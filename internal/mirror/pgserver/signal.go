package pgserver

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Stop shuts the server down cleanly, rolling back open transactions and closing connections.
func (s *Server) Stop() { s.end(syscall.SIGINT) }

// Kill stops the server immediately, like a crash. It recovers on the next start.
func (s *Server) Kill() { s.end(syscall.SIGQUIT) }

func (s *Server) end(signal syscall.Signal) {
	_ = s.cmd.Process.Signal(signal) // the process may have exited already
	select {
	case <-s.done:
	case <-time.After(30 * time.Second):
		_ = s.cmd.Process.Signal(syscall.SIGQUIT) // the process may have exited already
		<-s.done
	}
}

// Pause freezes all server processes. Connections stay open but get no response.
func (s *Server) Pause() {
	_ = s.cmd.Process.Signal(syscall.SIGSTOP) // stop the main process first, so that it starts no new children
	for _, pid := range s.children() {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
	}
}

// Continue resumes a paused server.
func (s *Server) Continue() {
	for _, pid := range s.children() {
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
	_ = s.cmd.Process.Signal(syscall.SIGCONT)
}

// children returns the PIDs of the server's child processes. They must be signalled one by one, because each has its
// own process group.
func (s *Server) children() (pids []int) {
	entries, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil
	}
	for _, name := range entries {
		text, err := os.ReadFile(name)
		if err != nil {
			continue // the process has exited
		}
		_, rest, _ := strings.Cut(string(text), ") ") // the program name may contain spaces
		if f := strings.Fields(rest); len(f) > 1 && f[1] == strconv.Itoa(s.cmd.Process.Pid) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			if err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}
