package project

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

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
	c.Flags().StringVar(&t.Deployment, "deployment", "", "use the preview with this `number` or ID instead of the live deployment")
}

func (e *execCmd) run(parent context.Context) error {
	for i, pair := range e.command.Env {
		if !strings.Contains(pair, "=") {
			e.command.Env[i] += "=" + e.app.Getenv(pair)
		}
	}
	e.app.WarnConvertedPaths(append([]string{e.command.WorkingDir, e.command.Entrypoint}, e.command.Args...))
	return e.app.RunSession(parent, e.command, func(ctx context.Context, c *client.Client, command api.ExecCommand, s client.Streams) (int, error) {
		return e.start(c, ctx, e.target, command, s)
	})
}
