package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/term"

	"kontiki/api"
	"kontiki/client"
	"kontiki/internal/base/iofunc"
)

// StartFunc runs a command in a container, and returns its exit code.
type StartFunc func(context.Context, *client.Client, api.ExecCommand, client.Streams) (int, error)

// RunSession connects a command in a container to the standard streams, the terminal and signals. Its error has the command's exit code.
func (a *App) RunSession(parent context.Context, command api.ExecCommand, start StartFunc) error {
	return a.runSession(parent, command, false, start)
}

// RunClient is like RunSession for a database's client. If its input is a pipe, SIGINT and SIGTERM disconnect, because psql would read its
// script to the end, and commit the part that an interrupted pipeline has produced.
func (a *App) RunClient(parent context.Context, command api.ExecCommand, start StartFunc) error {
	return a.runSession(parent, command, a.readsPipe(), start)
}

func (a *App) runSession(parent context.Context, command api.ExecCommand, disconnectAtOnce bool, start StartFunc) error {
	var keyboard *os.File
	if command.TTY && command.Stdin {
		if a.Mintty {
			return ErrNoConsole()
		}
		if keyboard = terminalOf(a.In); keyboard == nil {
			return Usage("omit -t when piping input", "standard input is not a terminal")
		}
	}
	c, err := a.Client()
	if err != nil {
		return err
	}
	s := client.Streams{Stdout: a.Out, Stderr: a.Err}
	if keyboard != nil {
		s.Stdin = RawInput(keyboard)
	} else if command.Stdin {
		s.Stdin = a.pipedInput()
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	defer cancel()
	var started atomic.Bool
	s.Signals = a.forwardSignals(ctx, parent, &started, disconnectAtOnce, cancel)
	if command.TTY {
		s.Resize = a.watchTerminal(ctx, &command)
	}
	restore := func() {}
	s.Started = func() {
		started.Store(true)
		if keyboard != nil {
			restore = MakeRaw(keyboard)
		}
	}
	code, err := start(ctx, c, command, s)
	restore()
	switch {
	case code != 0 && err == nil:
		return CommandExit(code)
	case code != 0:
		return &ExitError{Code: code, Err: err}
	case errors.Is(err, context.Canceled):
		return CommandExit(ExitInterrupted)
	}
	return err
}

// signalDelay is how long a signal may take to be forwarded after the end of the input that it has caused.
const signalDelay = 100 * time.Millisecond

// readsPipe reports whether another process produces standard input.
func (a *App) readsPipe() bool {
	f, ok := a.In.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// pipedInput returns standard input, and delays the end of a pipe. Ctrl-C interrupts a pipeline's producer too, and the command
// must receive the signal before it takes the partial input for complete.
func (a *App) pipedInput() io.Reader {
	if !a.readsPipe() {
		return a.In
	}
	return iofunc.Reader(func(b []byte) (int, error) {
		n, err := a.In.Read(b)
		if err == io.EOF {
			time.Sleep(signalDelay)
		}
		return n, err
	})
}

// forwardSignals sends the names of the signals that the process receives to the returned channel, until ctx is done.
// It calls disconnect instead for SIGHUP, for a second SIGINT or SIGTERM, and for any signal that arrives before the
// command has started or while the channel is full. With atOnce, the first SIGINT or SIGTERM counts as the second.
func (a *App) forwardSignals(ctx, parent context.Context, started *atomic.Bool, atOnce bool, disconnect func()) <-chan string {
	names := make(chan string, 8)
	if a.Notify == nil {
		context.AfterFunc(parent, disconnect)
		return names
	}
	received := make(chan os.Signal, 8)
	a.Notify(received, slices.Collect(maps.Keys(ForwardedSignals))...)
	if !signal.Ignored(syscall.SIGHUP) { // if SIGHUP is ignored, as under nohup, leave it ignored
		a.Notify(received, syscall.SIGHUP)
	}
	go func() {
		defer signal.Stop(received)
		for interrupted := atOnce || parent.Err() != nil; ; {
			select {
			case sig := <-received:
				ends := sig == syscall.SIGINT || sig == syscall.SIGTERM
				if !started.Load() || sig == syscall.SIGHUP || ends && interrupted || len(names) == cap(names) {
					disconnect()
					return
				}
				interrupted = interrupted || ends
				names <- ForwardedSignals[sig]
			case <-ctx.Done():
				return
			}
		}
	}()
	return names
}

// watchTerminal sets the command's terminal type and size to those of the local terminal. It sends size changes to the
// returned channel until ctx is done.
func (a *App) watchTerminal(ctx context.Context, command *api.ExecCommand) <-chan api.TerminalSize {
	command.Env = append([]string{"TERM=" + terminalType(a.Getenv("TERM"))}, command.Env...)
	screen := cmp.Or(terminalOf(a.Out), terminalOf(a.In))
	if screen == nil {
		return nil
	}
	size := func() api.TerminalSize {
		columns, rows, _ := term.GetSize(int(screen.Fd())) // on error the size is zero, which the server ignores
		return api.TerminalSize{Columns: uint16(max(columns, 0)), Rows: uint16(max(rows, 0))}
	}
	sizes := make(chan api.TerminalSize)
	changed, stop := NotifyResize()
	last := size()
	command.Size = last
	go func() {
		defer stop()
		for {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
			current := size()
			if current == last {
				continue
			}
			last = current
			select {
			case sizes <- current:
			case <-ctx.Done():
			}
		}
	}()
	return sizes
}

// terminalType maps the local TERM value to one that container images are likely to support. Most images have no
// terminfo entry for types such as xterm-kitty.
func terminalType(local string) string {
	switch local {
	case "dumb", "linux", "screen", "vt100", "xterm":
		return local
	}
	return "xterm-256color"
}

// terminalOf returns the stream's file if it is a terminal, and otherwise nil.
func terminalOf(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}
