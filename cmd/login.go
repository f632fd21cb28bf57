package cmd

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/backoff"
)

const (
	loginLook = time.Second // between two looks whether the browser has let it in
	loginWait = 10 * time.Minute
)

// loginSecret begins the secrets that kontiki login makes, so that another token is not replaced or revoked by mistake: the context file may
// have the only copy of the one that kontiki init printed.
const loginSecret = "kt_login_"

type loginCmd struct {
	app       *app
	noBrowser bool
	yes       bool
}

func newLogin(a *app) *cobra.Command {
	l := &loginCmd{app: a}
	c := &cobra.Command{
		Use: "login", Short: "Sign in through the browser", Args: cobra.NoArgs,
		Long: `Opens the dashboard in the browser, where you sign in and compare a code. This machine then has an API token of your own, which may do
what you may. It is stored for all later commands, as kontiki context set does.

The browser may be on another machine: open the address there that the command shows.`,
		Example: `  kontiki login --server https://kontiki.example.org
  kontiki login --server https://10.0.0.1:7400 --ca …`,
		RunE: func(c *cobra.Command, _ []string) error { return l.run(c.Context()) },
	}
	c.Flags().BoolVar(&l.noBrowser, "no-browser", false, "only show the address")
	c.Flags().BoolVar(&l.yes, "yes", false, "replace a stored API token without asking")
	return c
}

func (l *loginCmd) run(ctx context.Context) error {
	a := l.app
	stored, err := a.loadContext()
	if err != nil {
		return err
	}
	if stored.token != "" && !strings.HasPrefix(stored.token, loginSecret) {
		if err := a.confirm(l.yes, "This replaces the stored API token, of which there may be no copy. Go on?"); err != nil {
			return err
		}
	}
	x, err := a.resolveStored()
	if err != nil {
		return err
	}
	if len(a.access.servers) > 0 && a.access.ca == "" && x.ca != "" && a.public(ctx, x.servers) {
		x.ca = "" // it was that of another cluster, or of this one's nodes
	}
	server, err := l.answering(ctx, x)
	if err != nil {
		return err
	}
	// The secret is made here and shown to nodes only: the browser carries its hash.
	x.token = loginSecret + rand.Text() + rand.Text()
	sum := sha256.Sum256([]byte(x.token))
	hash := hex.EncodeToString(sum[:])
	address := strings.TrimSuffix(server, "/") + "/login?" + url.Values{"hash": {hash}, "name": {loginName(os.Hostname())}}.Encode()
	if a.json {
		if err := a.printJSON(map[string]string{"url": address, "code": api.LoginCode(hash)}); err != nil {
			return err
		}
	}
	a.say("Open this address, sign in, and compare the code:\n\n  %s\n\n  code: %s\n", address, api.LoginCode(hash))
	if a.Browse != nil && !l.noBrowser {
		_ = a.Browse(address) // it is shown too
	}
	me, err := a.awaitLogin(ctx, x)
	if err != nil {
		return err
	}
	return l.store(stored, x, me)
}

// answering gives the first server that answers, as a URL.
func (l *loginCmd) answering(ctx context.Context, x access) (string, error) {
	var last error
	for _, server := range x.servers {
		if !strings.Contains(server, "://") {
			server = "https://" + server
		}
		one := x
		one.servers, one.token = []string{server}, ""
		c, err := one.client(l.app.patience())
		if err != nil {
			return "", err
		}
		last = c.Ready(ctx)
		c.Close()
		if last == nil {
			return server, nil
		}
	}
	if errs.CodeOf(last) == errs.Internal { // it was not reached, and so has not answered with a code
		last = errs.New(errs.Unavailable, "no node answers: %w", last)
	}
	return "", last
}

// awaitLogin waits until somebody in a browser has made the token good.
func (a *app) awaitLogin(ctx context.Context, x access) (api.Me, error) {
	c, err := x.client(a.patience())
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
			return me, errs.New(errs.Timeout, "nobody let this command line in within %s", loginWait).WithHint("run it again: kontiki login")
		}
		if err := backoff.For(ctx, loginLook); err != nil {
			return me, err
		}
	}
}

// store keeps the token with the addresses that it was asked for at.
func (l *loginCmd) store(stored, x access, me api.Me) error {
	if !slices.Equal(x.servers, slices.Concat(stored.servers, stored.nodes)) {
		stored.servers, stored.nodes = x.servers, nil
	}
	stored.token, stored.ca = x.token, x.ca
	file, err := l.app.saveContext(stored)
	if err != nil {
		return err
	}
	if l.app.json {
		return l.app.printJSON(map[string]string{"name": me.Name, "token": me.Token, "file": file})
	}
	l.app.say("signed in as %s; the token %s is stored in %s", me.Name, me.Token, file)
	return nil
}

// loginName names the token for the machine, and so that no two have one name.
func loginName(host string, _ error) string {
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	words := strings.FieldsFunc(host, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	name := strings.Join(words, "-")
	return "login-" + strings.ToLower(rand.Text()[:6]) + strings.TrimRight("-"+name[:min(len(name), 40)], "-")
}

// openBrowser starts the browser of whoever sits there.
func openBrowser(address string) error {
	program := "xdg-open"
	if runtime.GOOS == "darwin" {
		program = "open"
	}
	c := exec.Command(program, address)
	if err := c.Start(); err != nil {
		return err
	}
	return c.Process.Release()
}
