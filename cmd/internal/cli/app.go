// Package cli provides what all commands share: the environment, the connection to a cluster, prompts, tables and exit codes.
//
// An App is not safe for concurrent use unless documented otherwise.
package cli

import (
	"crypto/x509"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"kontiki/internal/config/contexts"
)

// CommandPath returns the path of c without the program name.
func CommandPath(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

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

// App is one invocation of the command line: its environment and the global flags.
type App struct {
	Env
	JSON    bool
	Started bool             // the arguments were valid and a command has started
	Access  contexts.Context // the values of --server, --token and --ca

	Interrupted <-chan struct{} // closed when the command's context is cancelled; ends a prompt

	ContextFlag    string // the value of --context
	ContextName    string // the context that was selected when the command started; "" for a file
	createsContext bool   // the command may create the selected context

	connected atomic.Bool // the command has created a client for the selected cluster

	devChecked bool // whether the lookup of a --dev node has been done
	devFound   *contexts.Dev
	devErr     error
}

// Group returns a command with subcommands. Without a subcommand it calls run, or shows its help if run is nil.
func Group(use, short string, run func(*cobra.Command, []string) error, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: run}
	if run == nil {
		c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	}
	c.AddCommand(subs...)
	return c
}
