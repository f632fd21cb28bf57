package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
)

func TestACommandCleansUpAfterAHangupOrABrokenPipe(t *testing.T) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // the test may run under nohup
	defer signal.Reset(syscall.SIGHUP)
	lost := &net.OpError{Op: "write", Err: os.NewSyscallError("write", syscall.EPIPE)}
	caught := map[os.Signal]chan<- os.Signal{}
	a := &App{Notify: func(c chan<- os.Signal, signals ...os.Signal) { caught[signals[0]] = c }}
	for want, run := range map[error]func(*cobra.Command) error{
		CommandExit(129): func(c *cobra.Command) error {
			caught[syscall.SIGHUP] <- syscall.SIGHUP
			<-c.Context().Done()
			return c.Context().Err()
		},
		CommandExit(141): func(*cobra.Command) error {
			return fmt.Errorf("export: %w", &os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE})
		},
		lost: func(*cobra.Command) error { return lost },
	} {
		c := a.CleansUp(&cobra.Command{RunE: func(c *cobra.Command, _ []string) error { return run(c) }})
		c.SetContext(t.Context())
		if err := c.RunE(c, nil); !errors.Is(err, want) || caught[syscall.SIGPIPE] == nil {
			t.Errorf("got %v, want %v; the caught signals are %v", err, want, caught)
		}
	}
}
