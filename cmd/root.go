package cmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"kontiki/cmd/internal/access"
	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cluster"
	"kontiki/cmd/internal/database"
	"kontiki/cmd/internal/deploy"
	"kontiki/cmd/internal/project"
	"kontiki/cmd/internal/server"
	"kontiki/cmd/internal/setup"
	"kontiki/cmd/internal/volume"
	"kontiki/internal/base/buildinfo"
)

// Main runs the process's command line and returns its exit code. SIGINT or SIGTERM cancels the command's context; a
// second signal terminates the process immediately.
func Main() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	terminal := term.IsTerminal(int(os.Stdin.Fd())) && term.IsTerminal(int(os.Stderr.Fd()))
	env := cli.Env{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Terminal: terminal, Screen: term.IsTerminal(int(os.Stdout.Fd())),
		Notify: signal.Notify, SystemConfig: "/etc/kontiki/kontiki.yaml"}
	defer cli.PrepareConsole(&env)()
	env.ErrScreen = term.IsTerminal(int(os.Stderr.Fd()))
	env.Width, _, _ = term.GetSize(int(os.Stdout.Fd())) // 0 without a terminal
	if tty, err := os.Open("/dev/tty"); err == nil {
		env.Attended = true
		_ = tty.Close() // nothing was written
	}
	if terminal || env.Mintty {
		env.Browse = cli.OpenBrowser
	}
	return Execute(ctx, os.Args[1:], env)
}

// Execute runs a command line, without the program name, and returns its exit code.
func Execute(ctx context.Context, args []string, env cli.Env) int {
	a := &cli.App{Env: env, Interrupted: ctx.Done()}
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return cli.ExitOK
	}
	if code, ok := errors.AsType[cli.CommandExit](err); ok {
		return int(code)
	}
	if !a.Started {
		err = cli.UsageError(err, root, args)
	} else if ctx.Err() != nil {
		if err == ctx.Err() {
			err = errors.New("interrupted")
		}
		err = &cli.ExitError{Code: cli.ExitInterrupted, Err: err}
	}
	showError(a, err)
	return cli.ExitCode(err)
}

func newRoot(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "kontiki",
		Short: "Kontiki deploys sites and applications to your own Linux servers",
		Long: `Kontiki turns a few Linux machines into one cluster that deploys sites and services and keeps them running.

Send any node a folder, a git repository or a container image. The cluster builds it, runs it and routes traffic to it. The
nodes form a Raft group: if one fails, the others continue.

  kontiki server --dev                       start a temporary node, without any setup
  kontiki deploy ./site --project hello      deploy a site
  kontiki rollback hello                     roll back to the previous deployment
  kontiki demo                               watch three nodes survive a leader failure`,
		Version:       buildinfo.Version,
		SilenceErrors: true, SilenceUsage: true,
		PersistentPreRunE: func(c *cobra.Command, args []string) error {
			if err := cmp.Or(cli.CheckNameArgument(c, args), checkSelectors(a, c)); err != nil {
				return err
			}
			a.Started, a.Access = true, a.Access.Normalized()
			return a.SelectContext(c)
		},
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.PersistentFlags().BoolVar(&a.JSON, "json", false, "print JSON; streaming commands print one document per line")
	root.Flags().Bool("version", false, "print the version of this program")
	a.AddAccessFlags(root.PersistentFlags())
	root.AddGroup(&cobra.Group{ID: "use", Title: "Deploying:"}, &cobra.Group{ID: "operate", Title: "Operating the cluster:"},
		&cobra.Group{ID: "node", Title: "Running nodes:"})
	addTo(root, "use", append(deploy.Commands(a), project.Commands(a)...)...)
	addTo(root, "use", database.Command(a), volume.Command(a))
	addTo(root, "operate", append(access.Commands(a, server.CreateAdminToken), cluster.Commands(a, setup.NewNodeAdd(a), server.NewNodeCleanup(a))...)...)
	addTo(root, "operate", backup.Command(a, server.VerifyBackup), server.NewUpgrade(a))
	addTo(root, "node", append(setup.Commands(a), server.Commands(a)...)...)
	root.AddCommand(newVersion(a), newCompletion(), newManual(), cli.NewExitCodes(), newRoles(),
		&cobra.Command{Use: allCommands, Short: "All commands, and the flags that they share"})
	addConventions(a, root)
	acceptCommonValues(root)
	root.SetHelpCommandGroupID("")
	root.SetHelpFunc(showHelp)
	return root
}

func addTo(root *cobra.Command, group string, commands ...*cobra.Command) {
	for _, c := range commands {
		c.GroupID = group
		root.AddCommand(c)
	}
}
