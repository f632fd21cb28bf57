// Package access handles the API routes of users, sessions, tokens, credentials and the audit log.
package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/auth"
	"kontiki/internal/auth/oidc"
	"kontiki/internal/base/feature"
)

// Handlers holds this node's rate limits, password checker, local sessions and connection to the single sign-on provider.
type Handlers struct {
	guard     *auth.Guard
	ssoGuard  *auth.Guard // separate from guard, so that a broken provider never delays local users
	passwords *auth.Checker
	digest    func([]byte) []byte
	failed    failures
	local     localSessions
	provider  oidc.Client
}

// New returns the handlers. digest is a keyed digest whose key is the same on every node.
func New(digest func([]byte) []byte) *Handlers {
	return &Handlers{guard: auth.NewGuard(), ssoGuard: auth.NewGuard(), passwords: auth.NewChecker(), digest: digest}
}

// checkSignInHost returns an error if a project is served at the host of the request.
func checkSignInHost(c *rest.Call, state *fsm.State) error {
	if p := rest.ProjectAt(state, c.Request.Host); p != "" {
		return errs.New(errs.Conflict, "the dashboard is not served at %s, because project %s uses that hostname and could read the session cookie", errs.Clip(c.Request.Host), p).
			WithHint("open the dashboard at the hostname in the api_domain setting, or at a node's address")
	}
	return nil
}

// client returns the key under which the client's attempts are rate-limited.
func (s *Handlers) client(c *rest.Call) string { return auth.Client(c.Address()) }

// WrongToken counts an invalid token against the client's rate limit. It returns a rate limit error if the limit is
// exceeded, and otherwise the original error, refused.
func (s *Handlers) WrongToken(c *rest.Call, refused error) error {
	if errs.CodeOf(refused) != errs.Unauthorized {
		return refused // the token could not be checked
	}
	if err := s.guard.WrongToken(s.client(c)); err != nil {
		return err
	}
	return refused
}

// SignIn creates a session. Its secret is always newly generated, which prevents session fixation.
func (s *Handlers) SignIn(c *rest.Call, in api.SignIn) error {
	if in.Name == "" || in.Password == "" {
		return errs.New(errs.Invalid, "a username and a password are required").WithField("name").WithHint("enter your username and password")
	}
	state, err := s.newest(c)
	if err != nil {
		return err
	}
	if err := checkSignInHost(c, state); err != nil {
		return err
	}
	hash, err := s.checkPassword(c, state, in)
	if err != nil {
		return err
	}
	secret := secretPrefix + rand.Text() + rand.Text()
	begin := s.session(c, in.Name, hash, secret)
	if begin.Proof, err = s.checkCode(c, state.User(in.Name), in.Code); err != nil {
		return err
	}
	if _, err := c.Commit(s.commandOf(c, begin, in.Name)); err != nil {
		return err
	}
	out := api.SignedIn{Name: in.Name, Secret: secret, ExpiresAt: begin.Token.ExpiresAt, Browser: in.Browser}
	if auth.Marked(s.digest, in.Name, in.Browser) == "" {
		out.Browser = auth.Mark(s.digest, in.Name)
	}
	return c.Reply(http.StatusCreated, out)
}

func (s *Handlers) session(c *rest.Call, name, hash, secret string) fsm.SessionBegin {
	sum := sha256.Sum256([]byte(secret))
	return fsm.SessionBegin{Password: hash, Token: fsm.Token{ID: fsm.NewID(), Hash: sum[:], User: name, Address: c.Address(), ExpiresAt: fsm.Now() + fsm.SessionSpan}}
}

// newest returns a state that includes every write acknowledged before the request, because a password may have been
// set through another node.
func (s *Handlers) newest(c *rest.Call) (*fsm.State, error) {
	if err := c.WaitForMinIndex(); err != nil {
		return nil, err
	}
	if c.Renew != nil {
		if err := c.Renew(c.Request.Context()); err != nil {
			return nil, errs.New(errs.Unavailable, "sign-in is temporarily unavailable on this node: %w", err).WithHint("retry in a moment, or use another node")
		}
	}
	return c.Replica.State(), nil
}

// checkPassword verifies the password and returns its stored hash. An unknown username gets the same error as a wrong
// password, and takes as long.
func (s *Handlers) checkPassword(c *rest.Call, state *fsm.State, in api.SignIn) (string, error) {
	client := s.client(c)
	attempt := auth.Attempt{Client: client, Account: in.Name, Known: s.known(state, in, client)}
	if err := s.guard.Begin(attempt); err != nil {
		return "", err
	}
	hash := ""
	if u := state.User(in.Name); u != nil {
		hash = u.Password
	}
	right, err := s.passwords.Check(c.Request.Context(), client, hash, in.Password)
	// Count the attempt anyway. Otherwise a client could bypass the rate limit by cancelling its requests.
	if err != nil {
		return "", err
	}
	if !right {
		s.auditFailedSignIn(c, state, in.Name)
		return "", errs.New(errs.Unauthorized, "incorrect username or password").WithHint("try again, or ask an administrator for a new link: kontiki user invite")
	}
	s.guard.Succeeded(attempt)
	return hash, nil
}

// known identifies a client from which the user has signed in before. If the request has a valid browser token for the
// user, it returns the browser's ID. If the user has a session from the client's address, it returns that address.
// Otherwise it returns "".
func (s *Handlers) known(state *fsm.State, in api.SignIn, client string) string {
	if own := auth.Marked(s.digest, in.Name, in.Browser); own != "" {
		return own
	}
	for t := range state.Tokens() {
		if t.Session && t.Maker == "" && t.User == in.Name && auth.Client(t.Address) == client {
			return client
		}
	}
	return ""
}

// SetPassword sets a password, authenticated by the key of a one-time link or by the old password.
func (s *Handlers) SetPassword(c *rest.Call, in api.PasswordSet) error {
	if (in.Key == "") == (in.Old == "") {
		return errs.New(errs.Invalid, "provide either the old password or the key from a password reset link").WithField("old").WithHint("set either the old field or the key field, but not both")
	}
	if err := auth.Accept(in.Name, in.Password); err != nil {
		return err
	}
	state, err := s.newest(c)
	if err != nil {
		return err
	}
	set := fsm.UserPassword{Name: in.Name}
	if in.Key != "" {
		sum := sha256.Sum256([]byte(in.Key))
		set.Invite = sum[:]
		if u := state.UserByInvite(set.Invite, fsm.Now()); u == nil || u.Name != in.Name {
			return s.WrongToken(c, errs.New(errs.Unauthorized, "the link has expired or was already used").WithHint("ask an administrator for a new link: kontiki user invite"))
		}
	} else if set.Replaces, err = s.checkPassword(c, state, api.SignIn{Name: in.Name, Password: in.Old}); err != nil {
		return err
	}
	if set.Proof, err = s.checkCode(c, state.User(in.Name), in.Code); err != nil {
		return err
	}
	if set.Password, err = s.passwords.Hash(c.Request.Context(), s.client(c), in.Password); err != nil {
		return err
	}
	if _, err := c.Commit(s.commandOf(c, set, in.Name)); err != nil {
		return err
	}
	return c.Empty()
}

// commandOf builds the command for a request that has no token.
func (s *Handlers) commandOf(c *rest.Call, body fsm.Body, actor string) fsm.Command {
	cmd := fsm.NewCommand(body, actor)
	cmd.Caller = &fsm.Caller{Via: api.Via(c.Request.Context()), Address: c.Address(), Request: c.ID}
	return cmd
}

// Limits on the failed sign-ins that one node adds to the audit log.
const (
	failureWindow      = 10 * time.Minute
	maxAuditedFailures = 30 // distinct usernames per failureWindow
	failureWait        = 2 * time.Second
)

// failures holds the usernames whose failed sign-ins were recently audited.
type failures struct {
	mu    sync.Mutex
	since time.Time
	names map[string]bool
}

func (f *failures) first(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); now.Sub(f.since) >= failureWindow {
		f.since, f.names = now, map[string]bool{}
	}
	if f.names[name] || len(f.names) >= maxAuditedFailures {
		return false
	}
	f.names[name] = true
	return true
}

// auditFailedSignIn records a failed sign-in by proposing a command that Apply rejects. An attempt with an unknown
// username takes just as long, but is not recorded, because users sometimes type their password in that field.
func (s *Handlers) auditFailedSignIn(c *rest.Call, state *fsm.State, name string) {
	if !state.Has(feature.AuditDetails) || !s.failed.first(errs.Clip(name)) {
		return
	}
	if state.User(name) == nil {
		name = ""
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), failureWait)
	defer cancel()
	refused := s.session(c, name, "", rand.Text())
	if _, err := c.Replica.Propose(ctx, s.commandOf(c, refused, "sign-in:"+name)); errs.CodeOf(err) != errs.Unauthorized {
		c.Logger.Warn("failed to add a failed sign-in to the audit log", "request_id", c.ID, "error", err)
	}
}
