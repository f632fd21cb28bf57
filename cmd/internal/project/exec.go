package project

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

// execCmd implements kontiki exec and kontiki run.
type execCmd struct {
	app     *cli.App
	target  api.ExecTarget
	command api.ExecCommand
	start   func(*client.Client, context.Context, api.ExecTarget, api.ExecCommand, client.Streams) (int, error)
}

const execHelp = `Without a command, opens a shell. You can omit the service if the project has only one. Exits with the command's exit code, or with 126 or 127 if the
command cannot be started.

Ctrl-C and SIGTERM are forwarded to the command. Without a terminal, a second Ctrl-C disconnects. Disconnecting ends the command.`

func newExec(a *cli.App) *cobra.Command {
	e := &execCmd{app: a, start: (*client.Client).Exec}
	return e.cobra("exec", "Run a command in a running container", "Runs a command in a running replica of a service, on any node.\n\n"+execHelp,
		`  kontiki exec shop web
  kontiki exec shop db -it -- psql -U postgres
  kontiki exec shop db -i -- psql -U postgres < dump.sql`)
}

func newRun(a *cli.App) *cobra.Command {
	e := &execCmd{app: a, start: (*client.Client).Run}
	c := e.cobra("run", "Run a command in a new container", `Runs a command in a new container with the service's image, variables, volumes and network. The container receives no traffic, and is removed
afterwards. The command is passed to the image's entrypoint.

`+execHelp, `  kontiki run shop web -- python manage.py migrate
  kontiki run shop web -it -- python manage.py shell`)
	c.Flags().StringVar(&e.command.Entrypoint, "entrypoint", "", "`program` to run instead of the image's entrypoint")
	return c
}

func (e *execCmd) cobra(name, short, long, example string) *cobra.Command {
	c := &cobra.Command{Use: name + " <project> [service] [-- command...]", Short: short, Long: long, Example: example,
		Args: func(c *cobra.Command, args []string) error {
			if e.command.Args = nil; c.ArgsLenAtDash() >= 0 {
				e.command.Args = c.Flags().Args()[c.ArgsLenAtDash():]
			}
			switch names := len(args) - len(e.command.Args); {
			case names < 1:
				return cli.Usage(c.CommandPath()+" shop web -- env", "a project is required")
			case names > 2:
				return cli.Usage(c.CommandPath()+" shop web -- ls -l", "too many arguments: put -- before the command to run")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if e.target.Project = args[0]; len(args)-len(e.command.Args) == 2 {
				e.target.Service = args[1]
			}
			if len(e.command.Args) == 0 && e.command.Entrypoint == "" { // no command means a shell, which needs standard input
				e.command.Stdin = e.command.Stdin || !c.Flags().Changed("interactive")
				e.command.TTY = e.command.TTY || !c.Flags().Changed("tty") && e.app.Terminal && e.app.Screen
			}
			return e.run(c.Context())
		}}
	f := c.Flags()
	f.BoolVarP(&e.command.Stdin, "interactive", "i", false, "send standard input to the command")
	f.BoolVarP(&e.command.TTY, "tty", "t", false, "allocate a terminal")
	f.StringArrayVarP(&e.command.Env, "env", "e", nil, "set a variable as `NAME=value`, or NAME to use the local value (repeatable)")
	f.StringVarP(&e.command.User, "user", "u", "", "run as this `user`, in the form name[:group] or uid[:gid]")
	f.StringVarP(&e.command.WorkingDir, "workdir", "w", "", "working `directory` in the container")
	addTargetFlags(c, &e.target)
	return c
}

// addTargetFlags adds the flags that select a replica.
func addTargetFlags(c *cobra.Command, t *api.ExecTarget) {
	c.Flags().IntVar(&t.Replica, "replica", 0, "use the service's replica with this `number`, starting at 1 (default: the first healthy one)")
	c.Flags().StringVar(&t.Node, "node", "", "use a replica on this `node`")
	c.Flags().StringVar(&t.Deployment, "deployment", "", "use the preview with this deployment `ID` instead of the live deployment")
}

func (e *execCmd) run(parent context.Context) error {
	for i, pair := range e.command.Env {
		if !strings.Contains(pair, "=") {
			e.command.Env[i] += "=" + e.app.Getenv(pair)
		}
	}
	var keyboard *os.File
	if e.command.TTY && e.command.Stdin {
		if e.app.Mintty {
			return cli.ErrNoConsole()
		}
		if keyboard = terminalOf(e.app.In); keyboard == nil {
			return cli.Usage("omit -t when piping input", "standard input is not a terminal")
		}
	}
	e.app.WarnConvertedPaths(append([]string{e.command.WorkingDir, e.command.Entrypoint}, e.command.Args...))
	c, err := e.app.Client()
	if err != nil {
		return err
	}
	s := client.Streams{Stdout: e.app.Out, Stderr: e.app.Err}
	if keyboard != nil {
		s.Stdin = cli.RawInput(keyboard)
	} else if e.command.Stdin {
		s.Stdin = e.app.In
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	defer cancel()
	var started atomic.Bool
	s.Signals = e.forwardSignals(ctx, parent, &started, cancel)
	if e.command.TTY {
		s.Resize = e.watchTerminal(ctx)
	}
	restore := func() {}
	s.Started = func() {
		started.Store(true)
		if keyboard != nil {
			restore = cli.MakeRaw(keyboard)
		}
	}
	code, err := e.start(c, ctx, e.target, e.command, s)
	restore()
	switch {
	case code != 0 && err == nil:
		return cli.CommandExit(code)
	case code != 0:
		return &cli.ExitError{Code: code, Err: err}
	case errors.Is(err, context.Canceled):
		return cli.CommandExit(cli.ExitInterrupted)
	}
	return err
}

// forwardSignals sends the names of the signals that the process receives to the returned channel, until ctx is done.
// It calls disconnect instead for SIGHUP, for a second SIGINT or SIGTERM, and for any signal that arrives before the
// command has started or while the channel is full.
func (e *execCmd) forwardSignals(ctx, parent context.Context, started *atomic.Bool, disconnect func()) <-chan string {
	names := make(chan string, 8)
	if e.app.Notify == nil {
		context.AfterFunc(parent, disconnect)
		return names
	}
	received := make(chan os.Signal, 8)
	e.app.Notify(received, slices.Collect(maps.Keys(cli.ForwardedSignals))...)
	if !signal.Ignored(syscall.SIGHUP) { // if SIGHUP is ignored, as under nohup, leave it ignored
		e.app.Notify(received, syscall.SIGHUP)
	}
	go func() {
		defer signal.Stop(received)
		for interrupted := parent.Err() != nil; ; {
			select {
			case sig := <-received:
				ends := sig == syscall.SIGINT || sig == syscall.SIGTERM
				if !started.Load() || sig == syscall.SIGHUP || ends && interrupted || len(names) == cap(names) {
					disconnect()
					return
				}
				interrupted = interrupted || ends
				names <- cli.ForwardedSignals[sig]
			case <-ctx.Done():
				return
			}
		}
	}()
	return names
}

// watchTerminal sets the command's terminal type and size to those of the local terminal. It sends size changes to the
// returned channel until ctx is done.
func (e *execCmd) watchTerminal(ctx context.Context) <-chan api.TerminalSize {
	e.command.Env = append([]string{"TERM=" + terminalType(e.app.Getenv("TERM"))}, e.command.Env...)
	screen := cmp.Or(terminalOf(e.app.Out), terminalOf(e.app.In))
	if screen == nil {
		return nil
	}
	size := func() api.TerminalSize {
		columns, rows, _ := term.GetSize(int(screen.Fd())) // on error the size is zero, which the server ignores
		return api.TerminalSize{Columns: uint16(max(columns, 0)), Rows: uint16(max(rows, 0))}
	}
	sizes := make(chan api.TerminalSize)
	changed, stop := cli.NotifyResize()
	last := size()
	e.command.Size = last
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
