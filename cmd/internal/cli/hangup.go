package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

// CleansUp lets a command remove its temporary files and snapshots after SIGHUP or SIGPIPE, which would otherwise kill the process.
// The command then exits with the status that a shell reports for the signal.
func (a *App) CleansUp(c *cobra.Command) *cobra.Command {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if a.Notify == nil {
			return run(c, args)
		}
		ctx, cancel := context.WithCancelCause(c.Context())
		defer cancel(nil)
		hangup, pipe := make(chan os.Signal, 1), make(chan os.Signal, 1)
		defer signal.Stop(hangup)
		defer signal.Stop(pipe)
		a.Notify(pipe, syscall.SIGPIPE) // the write returns an error instead
		if !signal.Ignored(syscall.SIGHUP) {
			a.Notify(hangup, syscall.SIGHUP)
		}
		go func() {
			select {
			case <-hangup:
				cancel(exitHangup)
			case <-ctx.Done():
			}
		}()
		c.SetContext(ctx)
		err := run(c, args)
		if err != nil && errors.Is(context.Cause(ctx), exitHangup) {
			return exitHangup
		}
		if failed, ok := errors.AsType[*os.PathError](err); ok && errors.Is(failed, syscall.EPIPE) { // a connection's error has another type
			return exitBrokenPipe
		}
		return err
	}
	return c
}

const (
	exitHangup     = CommandExit(128 + syscall.SIGHUP)
	exitBrokenPipe = CommandExit(128 + syscall.SIGPIPE)
)
