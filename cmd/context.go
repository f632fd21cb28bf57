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
		Long: `Saves the cluster's address and your token for later commands. Omitted flags keep their stored values.

Node certificates are issued by the cluster's own CA: pass the fingerprint that kontiki init printed to --ca. It is not needed for an address
with a public certificate, such as the cluster's api_domain.

--token-file - prompts for the token or reads it from standard input. Prefer it to --token, which other users of the machine can see.`,
		Example: `  kontiki context set --server https://10.0.0.1:7400 --ca … --token-file -
  kontiki context set --server https://kontiki.example.org --token-file token`,
		RunE: func(c *cobra.Command, _ []string) error { return runContextSet(c.Context(), a, tokenFile) },
	}
	set.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the API token, - to prompt for it")
	c := group("context", "Show or set the cluster that commands connect to", func(*cobra.Command, []string) error { return runContext(a) }, set)
	c.Long = `Shows the cluster that commands connect to. The address, token and CA each come from a flag, the environment (KONTIKI_SERVER,
KONTIKI_TOKEN, KONTIKI_CA) or the context file, in that order. The context file is ~/.config/kontiki/context.yaml, or the path in
KONTIKI_CONTEXT. The token is not shown.

While kontiki server --dev is running, interactive commands use that node unless flags or the environment specify a cluster, and print a
notice if the context file has another cluster. If the node does not respond, they fail instead of falling back to the other cluster. Jobs
without a controlling terminal use the context file. The file is not modified, and applies again once the node stops.

kontiki peers, status and deploy cache the addresses of the other nodes in the file. They are used when the first node is unreachable.`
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
		rows = append(rows, []string{"node", "started by kontiki server --dev: this context ends when it stops"})
	}
	return a.table(nil, rows)
}

func runContextSet(ctx context.Context, a *app, tokenFile string) (err error) {
	if tokenFile != "" {
		if a.access.token != "" {
			return usage("kontiki context set --server https://… --ca … --token-file -", "--token and --token-file cannot be used together")
		}
		if tokenFile == "-" && a.Terminal {
			tokenFile = "" // prompt without echo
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
		x.ca = "" // otherwise the server would have to present the cluster's own CA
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

// publicWithin is the timeout for fetching the servers' certificates.
const publicWithin = 5 * time.Second

// public reports whether all servers have certificates from a CA that this machine trusts. An unreachable server counts
// as untrusted.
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
		res, err := transport.RoundTrip(req) // sends no token and follows no redirects
		if err != nil {
			return false
		}
		_ = res.Body.Close() // any response will do
	}
	return true
}

// learning serializes automatic updates of the context file, because a command may have several connections.
var learning sync.Mutex

// learnNodes caches the node addresses in the context file, so that commands still reach the cluster if the node that
// kontiki init stored is lost. The context's CA verifies them. Nothing is cached if flags or the environment chose the
// server, which may be in another cluster.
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
	_, _ = a.saveContext(x) // best effort: the next command retries
}

// learnAuthority replaces the CA fingerprint in the context file with that of its successor. The server has proved that
// the old CA signed the new one.
func (a *app) learnAuthority(old, next string) {
	learning.Lock()
	defer learning.Unlock()
	x, err := a.loadContext()
	if err != nil || x.ca != old || !a.ownsContext() {
		return
	}
	x.ca = next
	_, _ = a.saveContext(x) // best effort: the old fingerprint still verifies the new CA
}

// ownsContext reports whether the context file is private to the caller. A shared file or a symlink is never updated
// automatically.
func (a *app) ownsContext() bool {
	file, err := a.contextPath()
	return err == nil && ownFile(file)
}

// ownFile reports whether a file is owned by the caller and accessible to no one else.
func ownFile(file string) bool {
	info, err := os.Lstat(file)
	if err != nil || info.Mode() != 0o600 { // a regular file
		return false
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(owner.Uid) == os.Geteuid()
}

// saveContext atomically replaces the context file, readable only by its owner, and returns its path.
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
		return "", fmt.Errorf("create context directory: %w", err)
	}
	temporary, err := os.CreateTemp(filepath.Dir(file), ".context-*") // several commands may write concurrently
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
