package cmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/config"
)

func newContext(a *app) *cobra.Command {
	var tokenFile string
	set := &cobra.Command{
		Use: "set", Short: "Store --server, --token and --ca in the context file", Args: cobra.NoArgs,
		Long: `Stores where the cluster is, with the token, for all later commands. What no flag names stays as it was stored.

Nodes have certificates of the cluster's own CA: --ca takes the fingerprint that kontiki init printed. An address with a public
certificate, such as the cluster's api_domain, needs none.

--token-file - asks for the token, or reads it from standard input: what --token gives can be seen by other users of the machine.`,
		Example: `  kontiki context set --server https://10.0.0.1:7400 --ca … --token-file -
  kontiki context set --server https://kontiki.example.org --token-file token`,
		RunE: func(c *cobra.Command, _ []string) error { return runContextSet(c.Context(), a, tokenFile) },
	}
	set.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the API token, - to be asked for it")
	c := group("context", "Show which cluster the commands use", func(*cobra.Command, []string) error { return runContext(a) }, set)
	c.Long = `Shows which cluster the commands use. The address, the token and the CA each come from a flag, else from the environment
(KONTIKI_SERVER, KONTIKI_TOKEN, KONTIKI_CA), else from the context file: ~/.config/kontiki/context.yaml, or the file that
KONTIKI_CONTEXT names. The token itself is not shown.

While a node of kontiki server --dev runs, the commands that you type use it, unless flags or the environment name a cluster. They say so
when the context file has another one. When the node does not answer they fail, and never go to the other cluster instead. Jobs that no
terminal controls use the context file. It is not changed, and is used again when the node has ended.

The file also has the addresses of the cluster's other nodes, which kontiki peers, status and deploy store there. The commands
use them when the first node does not answer.`
	return c
}

func runContext(a *app) error {
	x, err := a.resolve()
	if err != nil {
		return err
	}
	file, err := a.contextPath()
	if err != nil {
		return err
	}
	d, err := a.dev()
	if err != nil {
		return err
	}
	if d != nil {
		file = d.file
	}
	token := "none"
	if x.token != "" {
		token = "set"
	}
	if a.json {
		return a.printJSON(map[string]any{"file": file, "servers": x.servers, "token_set": x.token != "", "ca": x.ca, "dev": d != nil})
	}
	rows := [][]string{{"file", file}, {"server", strings.Join(x.servers, ", ")}, {"token", token}, {"ca", orDash(x.ca)}}
	if d != nil {
		rows = append(rows, []string{"node", "of kontiki server --dev: this context ends with it"})
	}
	return a.table(nil, rows)
}

func runContextSet(ctx context.Context, a *app, tokenFile string) (err error) {
	if tokenFile != "" {
		if a.access.token != "" {
			return usage("kontiki context set --server https://… --ca … --token-file -", "--token and --token-file are both given")
		}
		if tokenFile == "-" && a.Terminal {
			tokenFile = "" // what is typed is not shown then
		}
		if a.access.token, err = a.secret(tokenFile, "API token", false); err != nil {
			return err
		}
	}
	if len(a.access.servers) == 0 && a.access.token == "" && a.access.ca == "" {
		return usage("kontiki context set --server https://… --ca … --token-file -", "no --server, --token or --ca is given")
	}
	x, err := a.loadContext()
	if err != nil {
		return err
	}
	if len(a.access.servers) > 0 {
		x.servers = a.access.servers
	}
	if len(a.access.servers) > 0 || a.access.ca != "" {
		x.nodes = nil // they may be another cluster's
	}
	if len(a.access.servers) > 0 && a.access.ca == "" && x.ca != "" && a.public(ctx, a.access.servers) {
		x.ca = "" // else it would be asked for the cluster's own CA
		a.say("%s has a public certificate: no fingerprint is needed", strings.Join(a.access.servers, ", "))
	}
	x.token, x.ca = cmp.Or(a.access.token, x.token), cmp.Or(a.access.ca, x.ca)
	file, err := a.saveContext(x)
	if err != nil {
		return err
	}
	a.say("stored in %s", file)
	return nil
}

// publicWithin is how long the servers may take to show their certificates.
const publicWithin = 5 * time.Second

// public reports whether all servers have certificates from authorities that this machine knows. One that does not answer has none.
func (a *app) public(ctx context.Context, servers []string) bool {
	ctx, cancel := context.WithTimeout(ctx, publicWithin)
	defer cancel()
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: a.Roots, MinVersion: tls.VersionTLS12}}
	defer transport.CloseIdleConnections()
	for _, server := range servers {
		if !strings.Contains(server, "://") {
			server = "https://" + server
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(server, "/")+"/healthz", nil)
		if err != nil || req.URL.Scheme != "https" {
			return false
		}
		res, err := transport.RoundTrip(req) // without the token, and to nobody that it is led to
		if err != nil {
			return false
		}
		_ = res.Body.Close() // any answer will do
	}
	return true
}

// learning is held while the context file gets what was learned of the cluster: a command may have several connections.
var learning sync.Mutex

// learnNodes keeps in the context file where the nodes of its cluster are, so that commands still reach that when the one node
// that kontiki init stored is lost. It is the context's CA that vouches for them then. Nodes that a flag or the environment
// led to may be another cluster's.
func (a *app) learnNodes(peers []api.Peer) {
	learning.Lock()
	defer learning.Unlock()
	x, err := a.loadContext()
	asked, askedErr := a.resolve()
	if err != nil || askedErr != nil || x.ca == "" || asked.ca != x.ca || !slices.Equal(asked.servers, slices.Concat(x.servers, x.nodes)) {
		return
	}
	var nodes []string
	for _, p := range peers {
		if address := "https://" + p.APIAddr; !slices.Contains(x.servers, address) {
			nodes = append(nodes, address)
		}
	}
	if slices.Equal(nodes, x.nodes) {
		return
	}
	if !a.ownsContext() {
		return
	}
	x.nodes = nodes
	_, _ = a.saveContext(x) // the command has done what it was to do, and the next one tries again
}

// learnAuthority keeps in the context file the fingerprint of the authority that has taken the place of the one there. The server has shown
// that the old one vouches for it.
func (a *app) learnAuthority(old, next string) {
	learning.Lock()
	defer learning.Unlock()
	x, err := a.loadContext()
	if err != nil || x.ca != old || !a.ownsContext() {
		return
	}
	x.ca = next
	_, _ = a.saveContext(x) // the old one goes on leading to the new one
}

// ownsContext reports whether the context file is the caller's alone: one that is shared, or a link, is changed on purpose only.
func (a *app) ownsContext() bool {
	file, err := a.contextPath()
	return err == nil && ownFile(file)
}

// ownFile reports whether a file is the caller's, and for nobody else.
func ownFile(file string) bool {
	info, err := os.Lstat(file)
	if err != nil || info.Mode() != 0o600 { // a regular file
		return false
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(owner.Uid) == os.Geteuid()
}

// saveContext replaces the context file, readable by its owner only, and gives its path.
func (a *app) saveContext(x access) (string, error) {
	file, err := a.contextPath()
	if err != nil {
		return "", err
	}
	content, err := contextText(x)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return "", fmt.Errorf("make folder of the context file: %w", err)
	}
	temporary, err := os.CreateTemp(filepath.Dir(file), ".context-*") // several commands may write at a time
	if err != nil {
		return "", fmt.Errorf("write context file: %w", err)
	}
	_, err = temporary.Write(content)
	if err = errors.Join(err, temporary.Close()); err == nil {
		err = os.Rename(temporary.Name(), file)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("write context file: %w", err), os.Remove(temporary.Name()))
	}
	return file, nil
}

func contextText(x access) ([]byte, error) {
	content, err := config.WriteFlat([2]string{"server", strings.Join(x.servers, ",")}, [2]string{"nodes", strings.Join(x.nodes, ",")}, [2]string{"token", x.token}, [2]string{"ca", x.ca})
	if err != nil {
		return nil, fmt.Errorf("encode context: %w", err)
	}
	return content, nil
}
