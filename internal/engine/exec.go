package engine

import (
	"context"
	"io"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Exec provides interactive access to application containers. Methods that need a deployment's container return
// errs.Conflict if it is not running.
type Exec interface {
	// StartExec starts a command in the deployment's container. The error wraps a StartError if the command cannot be
	// started.
	StartExec(ctx context.Context, d *fsm.Deployment, c api.ExecCommand) (Process, error)
	// StartRun is like StartExec, but runs the command in a new one-off container. The container is removed when the
	// command exits or the Process is closed. env holds the deployment's variables.
	StartRun(ctx context.Context, d *fsm.Deployment, env map[string]string, c api.ExecCommand) (Process, error)
	// DialPort connects to a TCP port of the deployment's container, even if it listens only on the container's
	// loopback address. The connection must not be used after ctx is done.
	DialPort(ctx context.Context, d *fsm.Deployment, port int) (Conn, error)
	// ReadPath returns a tar archive whose first entry is the file or directory at an absolute path in the
	// deployment's container, or errs.NotFound. If the path is a symbolic link, it is followed.
	ReadPath(ctx context.Context, d *fsm.Deployment, path string) (io.ReadCloser, error)
	// StatPath describes an absolute path in the deployment's container, which may not exist.
	StatPath(ctx context.Context, d *fsm.Deployment, path string) (PathInfo, error)
	// ExtractArchive extracts a tar archive in a directory of the deployment's container. It never replaces a directory
	// with a file or a file with a directory.
	ExtractArchive(ctx context.Context, d *fsm.Deployment, dir string, archive io.Reader) error
	// SweepRuns removes the containers that StartRun created in an earlier process, or that Close failed to remove.
	SweepRuns(ctx context.Context) error
}

// Process is a running command. Its input is written with Write. Close ends the command unless it has exited, and must
// always be called. Only CloseWrite ends the input of a command that still runs.
type Process interface {
	io.WriteCloser
	// CloseWrite ends the command's input.
	CloseWrite() error
	// Wait copies the command's output until it exits or ctx is done, and returns its exit code. For a command of StartExec, it
	// can be called again after an error, and then waits only for the exit code. errs.Conflict means that the container is gone.
	Wait(ctx context.Context, stdout, stderr io.Writer) (int, error)
	// Resize changes the size of the command's terminal.
	Resize(ctx context.Context, size api.TerminalSize) error
	// Signal sends one of api.ExecSignals to the command.
	Signal(ctx context.Context, name string) error
}

// Conn is a connection that can be half-closed.
type Conn interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// PathInfo describes a path in a container.
type PathInfo struct {
	Path          string // the path, or its target if it is a symbolic link
	Exists, IsDir bool
	UID, GID      int // the user that the container runs as
}

// StartError is the error for a command that could not be started.
type StartError struct {
	Code int // the exit code that a shell would report: 127 if the program was not found, otherwise 126
	Err  *errs.Error
}

// Error implements error.
func (e StartError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e StartError) Unwrap() error { return e.Err }
