package router

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
)

// statusSocket is the socket on which a daemon reports its status. A router and its replacement run at the same time, and
// have the same path if they have the same version, so either may lose the path to the other.
type statusSocket struct {
	path     string
	listener *net.UnixListener
	file     fs.FileInfo
}

// listen takes over the path, and closes the previous listener.
func (s *statusSocket) listen() (net.Listener, error) {
	s.close()
	if err := os.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to remove the previous status socket: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("failed to listen on the status socket: %w", err)
	}
	l.SetUnlinkOnClose(false)
	s.listener = l
	if err = os.Chmod(s.path, 0o666); err == nil {
		s.file, err = os.Stat(s.path)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to set the permissions of the status socket: %w", err)
	}
	return l, nil
}

// isOwn reports whether the path leads to this listener.
func (s *statusSocket) isOwn() bool {
	now, err := os.Stat(s.path)
	return err == nil && s.file != nil && os.SameFile(now, s.file)
}

// close closes the listener, and removes the path unless another process has taken it over.
func (s *statusSocket) close() {
	if s.isOwn() {
		_ = os.Remove(s.path) // the next listener removes it otherwise
	}
	if s.listener != nil {
		_ = s.listener.Close()
	}
	s.listener, s.file = nil, nil
}
