//go:build unix

package cli

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"
)

// ForwardedSignals has the names of the signals that kontiki exec forwards.
var ForwardedSignals = map[os.Signal]string{syscall.SIGINT: "INT", syscall.SIGTERM: "TERM", syscall.SIGQUIT: "QUIT", syscall.SIGUSR1: "USR1", syscall.SIGUSR2: "USR2"}

// PrepareConsole has nothing to do outside Windows.
func PrepareConsole(*Env) (restore func()) { return func() {} }

// NotifyResize returns a channel that receives a value when the terminal may have been resized.
func NotifyResize() (changed <-chan os.Signal, stop func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGWINCH)
	return c, func() { signal.Stop(c) }
}

// MakeRaw makes the terminal pass on every key as it is typed.
func MakeRaw(keyboard *os.File) (restore func()) {
	old, err := term.MakeRaw(int(keyboard.Fd()))
	if err != nil {
		return func() {}
	}
	return func() { _ = term.Restore(int(keyboard.Fd()), old) } // fails only if the terminal is gone
}

// RawInput returns the keys that are typed on a terminal in raw mode.
func RawInput(keyboard *os.File) io.Reader { return keyboard }
