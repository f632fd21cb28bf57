package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/config/contexts"
)

const (
	loginPollInterval = time.Second // polling interval while waiting for approval in the browser
	loginWait         = 10 * time.Minute
)

// loginSecret is the prefix of tokens that kontiki login creates. Only tokens with this prefix are replaced or revoked,
// because any other token in the context file may be the only copy of the one that kontiki init printed.
const loginSecret = "kt_login_"

type loginCmd struct {
	app       *cli.App
	noBrowser bool
	yes       bool
}

func newLogin(a *cli.App) *cobra.Command {
	l := &loginCmd{app: a}
	c := &cobra.Command{
		Use: "login", Short: "Log in through the browser", Args: cobra.NoArgs,
		Long: `Opens the dashboard in a browser, where you sign in and confirm a code. This machine then receives a personal API token with your
permissions, which is stored in the context file for later commands.

To use a browser on another machine, open the printed URL there.`,
		Example: `  kontiki login --server https://kontiki.example.org
  kontiki login --server https://10.0.0.1:7400 --ca …`,
		RunE: func(c *cobra.Command, _ []string) error { return l.run(c.Context()) },
	}
	c.Flags().BoolVar(&l.noBrowser, "no-browser", false, "print the URL instead of opening a browser")
	c.Flags().BoolVar(&l.yes, "yes", false, "replace a stored API token without asking")
	return c
}

func (l *loginCmd) run(ctx context.Context) error {
	a := l.app
	stored, err := a.LoadContext()
	if err != nil {
		return err
	}
	if stored.Token != "" && !strings.HasPrefix(stored.Token, loginSecret) {
		if err := a.Confirm(l.yes, "This replaces the stored API token, which may be your only copy. Continue?"); err != nil {
			return err
		}
	}
	x, err := a.ResolveStored()
	if err != nil {
		return err
	}
	if len(a.Access.Servers) > 0 && a.Access.CA == "" && x.CA != "" && x.IsPublic(ctx) {
		// The stored CA does not apply to this server. It belongs to another cluster, or is valid only for the
		// addresses of this cluster's nodes.
		x.CA = ""
	}
	if err := a.CheckServerChange(stored, x); err != nil {
		return err
	}
	server, err := l.firstReachable(ctx, x)
	if err != nil {
		return err
	}
	// The secret is generated here and sent only to nodes. The browser sees only its hash.
	x.Token = loginSecret + rand.Text() + rand.Text()
	sum := sha256.Sum256([]byte(x.Token))
	hash := hex.EncodeToString(sum[:])
	address := strings.TrimSuffix(server, "/") + "/login?" + url.Values{"hash": {hash}, "name": {loginName(os.Hostname())}}.Encode()
	if a.JSON {
		if err := a.PrintJSON(map[string]string{"url": address, "code": api.LoginCode(hash)}); err != nil {
			return err
		}
	}
	a.Say("Open this URL, sign in, and check that the page shows this code:\n\n  %s\n\n  code: %s\n", address, api.LoginCode(hash))
	if a.Browse != nil && !l.noBrowser {
		_ = a.Browse(address) // the URL is also printed
	}
	me, err := awaitLogin(ctx, a, x)
	if err != nil {
		return err
	}
	return l.store(stored, x, me)
}

// firstReachable returns the URL of the first server that responds.
func (l *loginCmd) firstReachable(ctx context.Context, x contexts.Context) (string, error) {
	var last error
	for _, server := range x.Servers {
		if !strings.Contains(server, "://") {
			server = "https://" + server
		}
		one := x
		one.Servers, one.Token = []string{server}, ""
		c, err := l.app.ClientFor(one)
		if err != nil {
			return "", err
		}
		last = c.Ready(ctx)
		c.Close()
		if last == nil {
			return server, nil
		}
	}
	if errs.CodeOf(last) == errs.Internal { // connection errors have no code
		last = errs.New(errs.Unavailable, "no node is reachable: %w", last)
	}
	return "", last
}

// awaitLogin waits until the token is approved in the browser.
func awaitLogin(ctx context.Context, a *cli.App, x contexts.Context) (api.Me, error) {
	c, err := a.ClientFor(x)
	if err != nil {
		return api.Me{}, err
	}
	defer c.Close()
	for until := time.Now().Add(loginWait); ; {
		me, err := c.Me(ctx)
		switch errs.CodeOf(err) {
		case errs.Unauthorized, errs.TooMany, errs.Unavailable:
		default:
			return me, err
		}
		if time.Now().After(until) {
			return me, errs.New(errs.Timeout, "the login was not approved within %s", loginWait).WithHint("log in again: kontiki login")
		}
		if err := backoff.For(ctx, loginPollInterval); err != nil {
			return me, err
		}
	}
}

// store saves the token and the servers that were used to log in.
func (l *loginCmd) store(stored, x contexts.Context, me api.Me) error {
	if !slices.Equal(x.Servers, slices.Concat(stored.Servers, stored.Nodes)) {
		stored.Servers, stored.Nodes = x.Servers, nil
	}
	stored.Token, stored.CA = x.Token, x.CA
	file, err := l.app.SaveContext(stored)
	if err != nil {
		return err
	}
	if l.app.JSON {
		return l.app.PrintJSON(map[string]string{"name": me.Name, "token": me.Token, "file": file})
	}
	l.app.Say("logged in as %s; the token %s is stored in %s", me.Name, me.Token, file)
	if me.ExpiresAt != 0 {
		l.app.Say("the token expires at %s; after that, run kontiki login again", me.ExpiresAt.Std().Local().Format(time.DateTime))
	}
	return nil
}

// loginName returns a unique token name that includes the host name.
func loginName(host string, _ error) string {
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	words := strings.FieldsFunc(host, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	name := strings.Join(words, "-")
	return "login-" + strings.ToLower(rand.Text()[:6]) + strings.TrimRight("-"+name[:min(len(name), 40)], "-")
}
