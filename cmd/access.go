package cmd

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"kontiki/client"
	"kontiki/errs"
	"kontiki/internal/base/textfile"
	"kontiki/internal/config"
	"kontiki/pki"
)

// localServer is the default server: this machine's node, which accepts plain HTTP from loopback.
const localServer = "http://127.0.0.1:7400"

var fingerprintForm = regexp.MustCompile(`^[0-9a-f]{64}$`)

// contextKeys are the keys of a context file.
var contextKeys = []string{"server", "nodes", "token", "ca"}

// access holds the connection settings. Each comes from a flag, the environment or the context file, in that order.
type access struct {
	servers []string
	nodes   []string // the cluster's other nodes, as cached in the context file
	token   string
	ca      string         // fingerprint of the cluster's CA, or a file with its certificate
	roots   *x509.CertPool // root CAs to trust if ca is empty; nil for the system's
	// next is called with the fingerprint of the CA that replaced ca. It may be nil.
	next func(ca string)
}

func (x *access) addFlags(flags *pflag.FlagSet) {
	flags.StringSliceVar(&x.servers, "server", nil, "`URL` of a node, or a comma-separated list; the first that responds is used (KONTIKI_SERVER)")
	flags.StringVar(&x.token, "token", "", "API token (KONTIKI_TOKEN; arguments are visible to other users of the machine)")
	flags.StringVar(&x.ca, "ca", "", "the cluster CA's fingerprint, or a file with its certificate (KONTIKI_CA)")
}

// resolve returns the connection settings. A running --dev node is used unless flags or the environment specify a
// cluster.
func (a *app) resolve() (access, error) {
	if d, err := a.dev(); err != nil {
		return access{}, err
	} else if d != nil {
		return d.access, nil
	}
	return a.resolveStored()
}

// resolveStored is resolve without --dev nodes.
func (a *app) resolveStored() (access, error) {
	stored, err := a.loadContext()
	if err != nil {
		return access{}, err
	}
	x := a.access
	x.roots = a.Roots
	if len(x.servers) == 0 {
		x.servers = splitList(cmp.Or(a.Getenv("KONTIKI_SERVER"), strings.Join(slices.Concat(stored.servers, stored.nodes), ","), localServer))
	}
	x.token = cmp.Or(x.token, a.Getenv("KONTIKI_TOKEN"), stored.token)
	x.ca = cmp.Or(x.ca, a.Getenv("KONTIKI_CA"), stored.ca)
	x.next = func(ca string) { a.learnAuthority(x.ca, ca) }
	return x, nil
}

// client returns a client configured from the flags, the environment and the context file. It lives as long as the
// process.
func (a *app) client() (*client.Client, error) {
	x, err := a.resolve()
	if err != nil {
		return nil, err
	}
	return x.client(a.patience())
}

func (a *app) patience() time.Duration { return cmp.Or(a.Patience, 5*time.Second) }

func (x access) client(patience time.Duration) (*client.Client, error) {
	for _, s := range x.servers {
		if err := checkPlain(s); err != nil {
			return nil, err
		}
	}
	trust, err := x.trust()
	if err != nil {
		return nil, err
	}
	c, err := client.New(client.Config{Addresses: x.servers, Token: x.token, TLS: trust, Patience: patience})
	if err != nil {
		return nil, &exitError{code: ExitUsage, err: err}
	}
	return c, nil
}

// trust returns the TLS configuration that verifies the server, or nil to use the system's root CAs.
func (x access) trust() (*tls.Config, error) {
	switch {
	case x.ca == "" && x.roots == nil:
		return nil, nil
	case x.ca == "":
		return &tls.Config{RootCAs: x.roots, MinVersion: tls.VersionTLS12}, nil
	case fingerprintForm.MatchString(x.ca):
		return x.pin(x.ca), nil
	}
	pem, err := textfile.Read(x.ca)
	if err != nil {
		return nil, usage("specify the fingerprint that kontiki init printed, or the file <data>/tls/ca.crt", "read the CA certificate: %w", err)
	}
	if fingerprint, ok := pki.FingerprintOf(pem); ok { // a copy of ca.crt follows a replaced CA, as its fingerprint does
		return x.pin(fingerprint), nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, usage("specify the file <data>/tls/ca.crt of any node", "%s contains no certificate", x.ca)
	}
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}, nil
}

// pin trusts the cluster CA with the fingerprint, and its successors.
func (x access) pin(fingerprint string) *tls.Config {
	next := x.next
	if next == nil {
		next = func(string) {}
	}
	return pki.FollowingTLS(fingerprint, errs.New(errs.IdentityMismatch, "the server belongs to another cluster: its CA does not have the fingerprint %s…", fingerprint[:12]).
		WithHint("check the address; to use that cluster, store what its kontiki init printed: kontiki context set --ca … --token-file -"), next)
}

// checkPlain refuses to send a token over the network unencrypted.
func checkPlain(server string) error {
	u, err := url.Parse(server)
	if err != nil || u.Scheme != "http" {
		return nil // the client rejects invalid URLs
	}
	host := u.Hostname()
	if ip := net.ParseIP(host); host == "localhost" || ip != nil && ip.IsLoopback() {
		return nil
	}
	return usage("use https://"+u.Host, "%s would send the token unencrypted", server)
}

// contextPath returns the path of the context file.
func (a *app) contextPath() (string, error) {
	if file := a.Getenv("KONTIKI_CONTEXT"); file != "" {
		return file, nil
	}
	dir, err := a.contextDir()
	return filepath.Join(dir, "context.yaml"), err
}

// contextDir returns the default directory for context files.
func (a *app) contextDir() (string, error) {
	dir := a.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		home := a.Getenv("HOME")
		if home == "" {
			return "set HOME, or set KONTIKI_CONTEXT to the path of the context file", usage("cannot locate the context file: no home directory", "the context file has no place: there is no home folder")
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "kontiki"), nil
}

// loadContext reads the context file. A missing file is an empty context.
func (a *app) loadContext() (access, error) {
	file, err := a.contextPath()
	if err != nil {
		return access{}, nil // without a home folder there is no context
	}
	if _, err := os.Stat(file); os.IsNotExist(err) {
		return access{}, nil
	}
	found, err := config.ReadFlat(file, contextKeys, "kontiki context set")
	if err != nil {
		return access{}, configError(err)
	}
	return access{servers: splitList(found["server"].Text), nodes: splitList(found["nodes"].Text), token: found["token"].Text, ca: found["ca"].Text}, nil
}

func splitList(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
}
