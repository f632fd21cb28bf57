package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/api"
	"kontiki/client"
	"kontiki/internal/base/input"
	"kontiki/internal/config/contexts"
)

// localServer is the default server: this machine's node, which accepts plain HTTP from loopback.
const localServer = "http://127.0.0.1:7400"

// AddAccessFlags adds the flags that select a cluster and a token.
func (a *App) AddAccessFlags(flags *pflag.FlagSet) {
	x := &a.Access
	flags.StringVar(&a.ContextFlag, "context", "", "`name` of the context to use instead of the current one (KONTIKI_CONTEXT)")
	flags.StringSliceVar(&x.Servers, "server", nil, "`URL` of a node, or a comma-separated list; the first that responds is used (KONTIKI_SERVER)")
	flags.StringVar(&x.Token, "token", "", "API token; prefer KONTIKI_TOKEN, because other users of the machine can see command-line arguments")
	flags.StringVar(&x.CA, "ca", "", "the cluster CA's fingerprint, or a file with its certificate (KONTIKI_CA)")
}

// SelectContext determines the context once, so that kontiki context use does not affect a running command.
func (a *App) SelectContext(c *cobra.Command) error {
	if c.Flags().Changed("context") { // an empty value is usually an unset shell variable
		if err := contexts.CheckName(a.ContextFlag); err != nil {
			return ConfigError(err)
		}
	}
	a.ContextName, _ = a.Contexts().Selected() // the commands that read the context report errors
	if c.Flags().Changed("server") && len(a.Access.Servers) == 0 && a.InNamedContext() && a.ContextFlag == "" {
		return Usage("specify a URL, or omit the flag to use context "+a.ContextName, "--server is empty")
	}
	a.createsContext = CommandPath(c) == "context set" || CommandPath(c) == "cluster create" || CommandPath(c) == "login" && len(a.Access.Servers) > 0
	return nil
}

// accessEnv returns a variable with a connection setting. With --context it returns "", so that the settings of two
// clusters are not mixed.
func (a *App) accessEnv(key string) string {
	if a.ContextFlag != "" {
		return ""
	}
	return a.Getenv(key)
}

// Resolve returns the connection settings. Each comes from a flag, the environment or the context file, in that order. A
// running --dev node is used unless flags or the environment specify a cluster.
func (a *App) Resolve() (contexts.Context, error) {
	if d, err := a.Dev(); err != nil {
		return contexts.Context{}, err
	} else if d != nil {
		return d.Context, nil
	}
	x, err := a.ResolveStored()
	if err == nil && x.Token == "" {
		stored, _ := a.LoadContext() // ResolveStored has just read it
		err = a.CheckTokenTarget(stored, x)
	}
	return x, err
}

// CheckTokenTarget returns an error if a connection with x could send the token of a named context to another cluster.
func (a *App) CheckTokenTarget(stored, x contexts.Context) error {
	if !a.InNamedContext() || stored.Token == "" || stored.Covers(x) {
		return nil
	}
	return Usage("select that cluster's context with --context, or specify its token with KONTIKI_TOKEN or --token",
		"refusing to send the token of context %s to %s, which is not one of its servers", a.ContextName, strings.Join(x.Servers, ", "))
}

// InNamedContext reports whether a context other than the default one or a file is selected.
func (a *App) InNamedContext() bool { return a.ContextName != "" && a.ContextName != contexts.Default }

// CheckServerChange requires --context to point a named context at other servers. Otherwise, logging in to a second cluster
// would overwrite whichever context is current.
func (a *App) CheckServerChange(stored, next contexts.Context) error {
	if !a.InNamedContext() || a.ContextFlag != "" || len(stored.Servers) == 0 || stored.Covers(next) {
		return nil
	}
	return Usage("to create a context for that server, add --context <name>; to change this one, add --context "+a.ContextName,
		"refusing to change the server: context %s is for %s, not %s", a.ContextName, stored.Servers[0], strings.Join(next.Servers, ", "))
}

// ResolveStored is like resolve, but ignores running --dev nodes.
func (a *App) ResolveStored() (contexts.Context, error) {
	stored, err := a.LoadContext()
	if err != nil {
		return contexts.Context{}, err
	}
	x := a.Access
	x.Roots = a.Roots
	if len(x.Servers) == 0 {
		x.Servers = input.List(cmp.Or(a.accessEnv("KONTIKI_SERVER"), strings.Join(slices.Concat(stored.Servers, stored.Nodes), ","), localServer))
	}
	x.Token = cmp.Or(x.Token, a.accessEnv("KONTIKI_TOKEN"))
	x.CA = cmp.Or(x.CA, a.accessEnv("KONTIKI_CA"), stored.CA)
	x = x.Normalized()
	// The default context's token goes to any server, because scripts for earlier versions rely on that.
	if x.Token == "" && (!a.InNamedContext() || stored.Covers(x)) {
		x.Token = stored.Token
	}
	x.OnNewCA = func(ca string) { a.Contexts().ReplaceCA(x.CA, ca) }
	return x, nil
}

// Client returns a client configured from the flags, the environment and the context file. The client is used until the
// process exits.
func (a *App) Client() (*client.Client, error) {
	x, err := a.Resolve()
	if err != nil {
		return nil, err
	}
	a.connected.Store(true)
	return a.ClientFor(x)
}

// WithClient returns a cobra run function that creates a client and calls run.
func (a *App) WithClient(run func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := a.Client()
		if err != nil {
			return err
		}
		return run(cmd.Context(), c, args)
	}
}

// describeTarget returns the context and server that the command is connected to. It returns "" if the command has not
// connected, or if the user has no named contexts.
func (a *App) describeTarget() string {
	if !a.connected.Load() {
		return ""
	}
	names, _ := a.Contexts().Names()
	x, err := a.Resolve()
	if err != nil || len(names) < 2 || len(x.Servers) == 0 {
		return ""
	}
	if stored, _ := a.LoadContext(); a.ContextName != "" && slices.Contains(stored.Servers, x.Servers[0]) {
		return "Context: " + a.ContextName + " (" + x.Servers[0] + ")"
	}
	return "Server: " + x.Servers[0]
}

// ClientFor returns a client for a context.
func (a *App) ClientFor(x contexts.Context) (*client.Client, error) {
	c, err := x.Client(a.connectTimeout())
	return c, ConfigError(err)
}

// Contexts returns the store of the user's contexts.
func (a *App) Contexts() contexts.Store {
	return contexts.Store{Getenv: a.Getenv, Name: cmp.Or(a.ContextFlag, a.ContextName)}
}

// LoadContext reads the context file.
func (a *App) LoadContext() (contexts.Context, error) {
	x, err := a.Contexts().Load()
	if a.createsContext && errors.Is(err, contexts.ErrNotExist) {
		return contexts.Context{}, nil
	}
	return x, ConfigError(err)
}

// SaveContext replaces the context file and returns its path.
func (a *App) SaveContext(x contexts.Context) (string, error) {
	file, err := a.Contexts().Save(x)
	if current, _ := a.Contexts().Current(); err == nil && a.createsContext && a.ContextFlag != "" && a.ContextFlag != current {
		a.Say("to make %s the current context: kontiki context use %[1]s", a.ContextFlag)
	}
	if err == nil && a.ContextName == "" && contexts.CheckName(file) == nil {
		a.Warn("no context is named " + file + ", so KONTIKI_CONTEXT was treated as a file name in the current directory; to create a named context, use --context " + file)
	}
	return file, ConfigError(err)
}

// CacheNodes stores the addresses of the cluster's nodes in the context file, if the command used that file.
func (a *App) CacheNodes(peers []api.Peer) {
	if used, err := a.Resolve(); err == nil {
		a.Contexts().CacheNodes(used, peers)
	}
}

func (a *App) connectTimeout() time.Duration { return cmp.Or(a.Patience, 5*time.Second) }
