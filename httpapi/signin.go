package httpapi

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/auth"
	"kontiki/internal/base/feature"
)

// signInState holds this node's rate limits, password checker and local sessions.
type signInState struct {
	guard     *auth.Guard
	passwords *auth.Checker
	digest    func([]byte) []byte // keyed digest; every node has the same key
	failed    failures
	local     localSessions
}

func newSignInState(digest func([]byte) []byte) signInState {
	if digest == nil {
		var own [32]byte
		_, _ = rand.Read(own[:]) // never fails
		digest = func(b []byte) []byte {
			m := hmac.New(sha256.New, own[:])
			_, _ = m.Write(b) // never fails
			return m.Sum(nil)
		}
	}
	return signInState{guard: auth.NewGuard(), passwords: auth.NewChecker(), digest: digest}
}

// from returns the client's address.
func (s *server) from(c *call) string { return s.address(c.Request) }

// client returns the key under which the client's attempts are rate-limited.
func (s *server) client(c *call) string { return auth.Client(s.from(c)) }

// wrongToken counts an invalid token against the client's rate limit. It returns a rate limit error if the limit is
// exceeded, and otherwise the original error, refused.
func (s *server) wrongToken(c *call, refused error) error {
	if errs.CodeOf(refused) != errs.Unauthorized {
		return refused // the token could not be checked
	}
	if err := s.signInState.guard.WrongToken(s.client(c)); err != nil {
		return err
	}
	return refused
}

// signIn creates a session. Its secret is always newly generated, which prevents session fixation.
func (s *server) signIn(c *call) error {
	var in api.SignIn
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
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
	if _, err := s.commit(c, s.commandOf(c, begin, in.Name)); err != nil {
		return err
	}
	out := api.SignedIn{Name: in.Name, Secret: secret, ExpiresAt: begin.Token.ExpiresAt, Browser: in.Browser}
	if auth.Marked(s.signInState.digest, in.Name, in.Browser) == "" {
		out.Browser = auth.Mark(s.signInState.digest, in.Name)
	}
	return c.reply(http.StatusCreated, out)
}

func (s *server) session(c *call, name, hash, secret string) fsm.SessionBegin {
	sum := sha256.Sum256([]byte(secret))
	return fsm.SessionBegin{Password: hash, Token: fsm.Token{ID: fsm.NewID(), Hash: sum[:], User: name, Address: s.from(c), ExpiresAt: fsm.Now() + fsm.SessionSpan}}
}

// newest returns a state that includes every write acknowledged before the request, because a password may have been
// set through another node.
func (s *server) newest(c *call) (*fsm.State, error) {
	if err := s.waitForMinIndex(c); err != nil {
		return nil, err
	}
	if s.Renew != nil {
		if err := s.Renew(c.Request.Context()); err != nil {
			return nil, errs.New(errs.Unavailable, "sign-in is temporarily unavailable on this node: %w", err).WithHint("retry in a moment, or use another node")
		}
	}
	return s.Replica.State(), nil
}

// checkPassword verifies the password and returns its stored hash. An unknown username gets the same error as a wrong
// password, and takes as long.
func (s *server) checkPassword(c *call, state *fsm.State, in api.SignIn) (string, error) {
	client := s.client(c)
	attempt := auth.Attempt{Client: client, Account: in.Name, Known: s.known(state, in, client)}
	if err := s.signInState.guard.Begin(attempt); err != nil {
		return "", err
	}
	hash := ""
	if u := state.User(in.Name); u != nil {
		hash = u.Password
	}
	right, err := s.signInState.passwords.Check(c.Request.Context(), client, hash, in.Password)
	// Count the attempt anyway. Otherwise a client could bypass the rate limit by cancelling its requests.
	if err != nil {
		return "", err
	}
	if !right {
		s.auditFailedSignIn(c, state, in.Name)
		return "", errs.New(errs.Unauthorized, "incorrect username or password").WithHint("try again, or ask an administrator for a new link: kontiki user invite")
	}
	s.signInState.guard.Succeeded(attempt)
	return hash, nil
}

// known identifies a client from which the user has signed in before. If the request has a valid browser token for the
// user, it returns the browser's ID. If the user has a session from the client's address, it returns that address.
// Otherwise it returns "".
func (s *server) known(state *fsm.State, in api.SignIn, client string) string {
	if own := auth.Marked(s.signInState.digest, in.Name, in.Browser); own != "" {
		return own
	}
	for t := range state.Tokens() {
		if t.Session && t.Maker == "" && t.User == in.Name && auth.Client(t.Address) == client {
			return client
		}
	}
	return ""
}

// setPassword sets a password, authenticated by the key of a one-time link or by the old password.
func (s *server) setPassword(c *call) error {
	var in api.PasswordSet
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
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
			return s.wrongToken(c, errs.New(errs.Unauthorized, "the link has expired or was already used").WithHint("ask an administrator for a new link: kontiki user invite"))
		}
	} else if set.Replaces, err = s.checkPassword(c, state, api.SignIn{Name: in.Name, Password: in.Old}); err != nil {
		return err
	}
	if set.Proof, err = s.checkCode(c, state.User(in.Name), in.Code); err != nil {
		return err
	}
	if set.Password, err = s.signInState.passwords.Hash(c.Request.Context(), s.client(c), in.Password); err != nil {
		return err
	}
	if _, err := s.commit(c, s.commandOf(c, set, in.Name)); err != nil {
		return err
	}
	return c.empty()
}

// commandOf builds the command for a request that has no token.
func (s *server) commandOf(c *call, body fsm.Body, actor string) fsm.Command {
	cmd := fsm.NewCommand(body, actor)
	cmd.Caller = &fsm.Caller{Via: api.Via(c.Request.Context()), Address: s.from(c), Request: c.id}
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
func (s *server) auditFailedSignIn(c *call, state *fsm.State, name string) {
	if !state.Has(feature.AuditDetails) || !s.signInState.failed.first(errs.Clip(name)) {
		return
	}
	if state.User(name) == nil {
		name = ""
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), failureWait)
	defer cancel()
	refused := s.session(c, name, "", rand.Text())
	if _, err := s.Replica.Propose(ctx, s.commandOf(c, refused, "sign-in:"+name)); errs.CodeOf(err) != errs.Unauthorized {
		s.Logger.Warn("failed to add a failed sign-in to the audit log", "request_id", c.id, "error", err)
	}
}
