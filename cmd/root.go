package cmd

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"kontiki/internal/base/buildinfo"
	"kontiki/internal/config/contexts"
)

// Env is the environment that a command runs in. Tests supply their own.
type Env struct {
	In        io.Reader
	Out, Err  io.Writer
	Getenv    func(string) string
	Terminal  bool          // interactive: prompts and progress bars can be used
	Screen    bool          // Out is a terminal
	Width     int           // width of Out in columns; 0 if unknown
	ErrScreen bool          // Err is a terminal
	Attended  bool          // the process has a controlling terminal, even if its input and output are redirected
	Mintty    bool          // In is a terminal of Git Bash or Cygwin that has no Windows console, and so behaves like a pipe
	Patience  time.Duration // how long to keep trying to reach a node; 0 means 5 s
	// Roots are the CAs that are trusted without a fingerprint; nil means the system's CAs.
	Roots *x509.CertPool
	// Browse opens an address in a browser; it is nil if no browser is available.
	Browse func(address string) error
	// Notify is signal.Notify, or nil if the process's signals are not meant for the command.
	Notify func(chan<- os.Signal, ...os.Signal)
	// SystemConfig is the path of the installed package's node configuration; "" for none.
	SystemConfig string
}

// app is one invocation of the command line: its environment and the global flags.
type app struct {
	Env
	json    bool
	started bool             // the arguments were valid and a command has started
	access  contexts.Context // the values of --server, --token and --ca

	contextFlag    string // the value of --context
	contextName    string // the context that was selected when the command started; "" for a file
	createsContext bool   // the command may create the selected context

	connected atomic.Bool // the command has created a client for the selected cluster

	devChecked bool // whether the lookup of a --dev node has been done
	devFound   *contexts.Dev
	devErr     error
}

// Main runs the process's command line and returns its exit code. SIGINT or SIGTERM cancels the command's context; a
// second signal terminates the process immediately.
func Main() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	terminal := term.IsTerminal(int(os.Stdin.Fd())) && term.IsTerminal(int(os.Stderr.Fd()))
	env := Env{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Terminal: terminal, Screen: term.IsTerminal(int(os.Stdout.Fd())),
		Notify: signal.Notify, SystemConfig: "/etc/kontiki/kontiki.yaml"}
	defer prepareConsole(&env)()
	env.ErrScreen = term.IsTerminal(int(os.Stderr.Fd()))
	env.Width, _, _ = term.GetSize(int(os.Stdout.Fd())) // 0 without a terminal
	if tty, err := os.Open("/dev/tty"); err == nil {
		env.Attended = true
		_ = tty.Close() // nothing was written
	}
	if terminal || env.Mintty {
		env.Browse = openBrowser
	}
	return Execute(ctx, os.Args[1:], env)
}

// Execute runs a command line, without the program name, and returns its exit code.
func Execute(ctx context.Context, args []string, env Env) int {
	a := &app{Env: env}
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return ExitOK
	}
	if code, ok := errors.AsType[commandExit](err); ok {
		return int(code)
	}
	if !a.started {
		err = usageError(err, root, args)
	} else if ctx.Err() != nil {
		err = &exitError{code: ExitInterrupted, err: err}
	}
	a.showError(err)
	return exitCode(err)
}

func newRoot(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "kontiki",
		Short: "A self-hosted deployment cluster",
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
			if err := checkNameArgument(c, args); err != nil {
				return err
			}
			a.started, a.access = true, a.access.Normalized()
			return a.selectContext(c)
		},
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.PersistentFlags().BoolVar(&a.json, "json", false, "print JSON; streaming commands print one document per line")
	root.Flags().Bool("version", false, "print the version of this program")
	a.addAccessFlags(root.PersistentFlags())
	root.AddGroup(&cobra.Group{ID: "use", Title: "Deploying:"}, &cobra.Group{ID: "operate", Title: "Operating the cluster:"},
		&cobra.Group{ID: "node", Title: "Running nodes:"})
	addTo(root, "use", append(deployCommands(a), projectCommands(a)...)...)
	addTo(root, "use", newVolume(a))
	addTo(root, "operate", append(accessCommands(a, createAdminToken), clusterCommands(a, newNodeCleanup(a))...)...)
	addTo(root, "operate", newBackup(a, verifyBackup), newUpgrade(a))
	addTo(root, "node", nodeCommands(a)...)
	root.AddCommand(newVersion(a), newCompletion(), newManual(), newExitCodes(), newRoles())
	a.addConventions(root)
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

// group returns a command with subcommands. Without a subcommand it calls run, or shows its help if run is nil.
func group(use, short string, run func(*cobra.Command, []string) error, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: run}
	if run == nil {
		c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	}
	c.AddCommand(subs...)
	return c
}

// deployCommands returns the package's top-level commands.
func deployCommands(a *app) []*cobra.Command {
	return []*cobra.Command{newDeploy(a), newRollback(a), newCancel(a), newRestart(a), newStop(a), newStart(a), newScale(a),
		newDeployments(a), newPreviews(a), newPR(a), newEnv(a), newConfig(a), newHashPassword(a), newWebhook(a)}
}

// projectCommands returns the package's top-level commands.
func projectCommands(a *app) []*cobra.Command {
	return []*cobra.Command{newProjects(a), newStatus(a), newPS(a), newLogs(a), newExec(a), newRun(a), newPortForward(a),
		newCp(a), newMaintenance(a), newJobs(a)}
}

// accessCommands returns the package's top-level commands. onNode implements kontiki token create --data.
func accessCommands(a *app, onNode localTokenFunc) []*cobra.Command {
	return []*cobra.Command{newUser(a), newSSO(a), newTOTP(a), newToken(a, onNode), newCredential(a), newHostRights(a),
		newAudit(a), newContext(a), newLogin(a), newLogout(a)}
}

// clusterCommands returns the package's top-level commands. cleanup is kontiki node cleanup, which runs on the node.
func clusterCommands(a *app, cleanup *cobra.Command) []*cobra.Command {
	return []*cobra.Command{newPeers(a), newNode(a, cleanup), newSettings(a), newCertificate(a), newChannel(a), newSecrets(a),
		newAuthority(a), newFence(a), newGC(a), newRemovals(a), newRepairs(a), newReconcile(a), newAlerts(a), newStuck(a),
		newMirror(a), newStats(a), newUsage(a), newLogLevel(a), newHashes(a)}
}
