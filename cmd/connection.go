package cmd

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"kontiki/api"
	"kontiki/client"
	"kontiki/internal/base/input"
	"kontiki/internal/config/contexts"
)

// localServer is the default server: this machine's node, which accepts plain HTTP from loopback.
const localServer = "http://127.0.0.1:7400"

func (a *app) addAccessFlags(flags *pflag.FlagSet) {
	x := &a.access
	flags.StringSliceVar(&x.Servers, "server", nil, "`URL` of a node, or a comma-separated list; the first that responds is used (KONTIKI_SERVER)")
	flags.StringVar(&x.Token, "token", "", "API token (KONTIKI_TOKEN; arguments are visible to other users of the machine)")
	flags.StringVar(&x.CA, "ca", "", "the cluster CA's fingerprint, or a file with its certificate (KONTIKI_CA)")
}

// resolve returns the connection settings. Each comes from a flag, the environment or the context file, in that order. A
// running --dev node is used unless flags or the environment specify a cluster.
func (a *app) resolve() (contexts.Context, error) {
	if d, err := a.dev(); err != nil {
		return contexts.Context{}, err
	} else if d != nil {
		return d.Context, nil
	}
	return a.resolveStored()
}

// resolveStored is like resolve, but ignores running --dev nodes.
func (a *app) resolveStored() (contexts.Context, error) {
	stored, err := a.loadContext()
	if err != nil {
		return contexts.Context{}, err
	}
	x := a.access
	x.Roots = a.Roots
	if len(x.Servers) == 0 {
		x.Servers = input.List(cmp.Or(a.Getenv("KONTIKI_SERVER"), strings.Join(slices.Concat(stored.Servers, stored.Nodes), ","), localServer))
	}
	x.Token = cmp.Or(x.Token, a.Getenv("KONTIKI_TOKEN"), stored.Token)
	x.CA = cmp.Or(x.CA, a.Getenv("KONTIKI_CA"), stored.CA)
	x = x.Normalized()
	x.OnNewCA = func(ca string) { a.contexts().ReplaceCA(x.CA, ca) }
	return x, nil
}

// client returns a client configured from the flags, the environment and the context file. The client is used until the
// process exits.
func (a *app) client() (*client.Client, error) {
	x, err := a.resolve()
	if err != nil {
		return nil, err
	}
	return a.clientFor(x)
}

// clientFor returns a client for a context.
func (a *app) clientFor(x contexts.Context) (*client.Client, error) {
	c, err := x.Client(a.connectTimeout())
	return c, configError(err)
}

func (a *app) contexts() contexts.Store { return contexts.Store{Getenv: a.Getenv} }

// loadContext reads the context file. A missing file is an empty context.
func (a *app) loadContext() (contexts.Context, error) {
	x, err := a.contexts().Load()
	return x, configError(err)
}

// saveContext replaces the context file and returns its path.
func (a *app) saveContext(x contexts.Context) (string, error) {
	file, err := a.contexts().Save(x)
	return file, configError(err)
}

// cacheNodes stores the addresses of the cluster's nodes in the context file, if the command used that file.
func (a *app) cacheNodes(peers []api.Peer) {
	if used, err := a.resolve(); err == nil {
		a.contexts().CacheNodes(used, peers)
	}
}

func (a *app) connectTimeout() time.Duration { return cmp.Or(a.Patience, 5*time.Second) }
