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
)

// people is what this node knows of those who sign in.
type people struct {
	guard     *auth.Guard
	passwords *auth.Checker
	digest    func([]byte) []byte // with a key that all nodes have
	failed    failures
	local     localSessions
}

func newPeople(digest func([]byte) []byte) people {
	if digest == nil {
		var own [32]byte
		_, _ = rand.Read(own[:]) // never fails
		digest = func(b []byte) []byte {
			m := hmac.New(sha256.New, own[:])
			_, _ = m.Write(b) // never fails
			return m.Sum(nil)
		}
	}
	return people{guard: auth.NewGuard(), passwords: auth.NewChecker(), digest: digest}
}

// from gives the address that a request comes from.
func (s *server) from(c *call) string { return s.address(c.Request) }

// client is whom attempts are counted for.
func (s *server) client(c *call) string { return auth.Client(s.from(c)) }

// wrongToken slows down who shows many tokens that nobody has. refused is what the caller is told otherwise.
func (s *server) wrongToken(c *call, refused error) error {
	if errs.CodeOf(refused) != errs.Unauthorized {
		return refused // whether it is one is not known
	}
	if err := s.people.guard.WrongToken(s.client(c)); err != nil {
		return err
	}
	return refused
}

// signIn makes a session: a token with a secret that nobody had before, whatever the request brought.
func (s *server) signIn(c *call) error {
	var in api.SignIn
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if in.Name == "" || in.Password == "" {
		return errs.New(errs.Invalid, "the name or the password is missing").WithField("name").WithHint("give both")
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
	if _, err := s.commit(c, s.commandOf(c, begin, in.Name)); err != nil {
		return err
	}
	out := api.SignedIn{Name: in.Name, Secret: secret, ExpiresAt: begin.Token.ExpiresAt, Browser: in.Browser}
	if auth.Marked(s.people.digest, in.Name, in.Browser) == "" {
		out.Browser = auth.Mark(s.people.digest, in.Name)
	}
	return c.reply(http.StatusCreated, out)
}

func (s *server) session(c *call, name, hash, secret string) fsm.SessionBegin {
	sum := sha256.Sum256([]byte(secret))
	return fsm.SessionBegin{Password: hash, Token: fsm.Token{ID: fsm.NewID(), Hash: sum[:], User: name, Address: s.from(c), ExpiresAt: fsm.Now() + fsm.SessionSpan}}
}

// newest gives a state that has everything acknowledged before the request: a password may have been set through another node.
func (s *server) newest(c *call) (*fsm.State, error) {
	if err := s.waitForMinIndex(c); err != nil {
		return nil, err
	}
	if s.Renew != nil {
		if err := s.Renew(c.Request.Context()); err != nil {
			return nil, errs.New(errs.Unavailable, "nobody can sign in through this node now: %w", err).WithHint("ask another node, or try again in a moment")
		}
	}
	return s.Replica.State(), nil
}

// checkPassword gives the hash that the password is of. A wrong name is answered as a wrong password is, and takes as long.
func (s *server) checkPassword(c *call, state *fsm.State, in api.SignIn) (string, error) {
	client := s.client(c)
	attempt := auth.Attempt{Client: client, Account: in.Name, Known: s.known(state, in, client)}
	if err := s.people.guard.Begin(attempt); err != nil {
		return "", err
	}
	hash := ""
	if u := state.User(in.Name); u != nil {
		hash = u.Password
	}
	right, err := s.people.passwords.Check(c.Request.Context(), client, hash, in.Password)
	if err != nil { // it stays counted: who breaks off requests could guess without a pause otherwise
		return "", err
	}
	if !right {
		s.tellFailure(c, state, in.Name)
		return "", errs.New(errs.Unauthorized, "the name or the password is not right").WithHint("try again, or ask an administrator for a new link: kontiki user invite")
	}
	s.people.guard.Right(attempt)
	return hash, nil
}

// known tells the browser, or else the address, when the person has signed in from there before.
func (s *server) known(state *fsm.State, in api.SignIn, client string) string {
	if own := auth.Marked(s.people.digest, in.Name, in.Browser); own != "" {
		return own
	}
	for t := range state.Tokens() {
		if t.Session && t.Maker == "" && t.User == in.Name && auth.Client(t.Address) == client {
			return client
		}
	}
	return ""
}

// setPassword sets a password with the key of a one-time link, or in place of the old one.
func (s *server) setPassword(c *call) error {
	var in api.PasswordSet
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if (in.Key == "") == (in.Old == "") {
		return errs.New(errs.Invalid, "it takes the key of a one-time link, or the old password").WithField("old").WithHint("give one of the two")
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
			return s.wrongToken(c, errs.New(errs.Unauthorized, "the link is no longer good: it was used, or has expired").WithHint("ask an administrator for another one: kontiki user invite"))
		}
	} else if set.Replaces, err = s.checkPassword(c, state, api.SignIn{Name: in.Name, Password: in.Old}); err != nil {
		return err
	}
	if set.Password, err = s.people.passwords.Hash(c.Request.Context(), s.client(c), in.Password); err != nil {
		return err
	}
	if _, err := s.commit(c, s.commandOf(c, set, in.Name)); err != nil {
		return err
	}
	return c.empty()
}

// commandOf makes the command of a request without a token.
func (s *server) commandOf(c *call, body fsm.Body, actor string) fsm.Command {
	cmd := fsm.NewCommand(body, actor)
	cmd.Caller = &fsm.Caller{Via: api.Via(c.Request.Context()), Address: s.from(c), Request: c.id}
	return cmd
}

// How many failed sign-ins of one node become part of the audit.
const (
	failuresSpan = 10 * time.Minute
	mostFailures = 30 // in that time, each of another name
	failureWait  = 2 * time.Second
)

// failures are the names whose failed sign-ins were told.
type failures struct {
	mu    sync.Mutex
	since time.Time
	names map[string]bool
}

func (f *failures) first(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); now.Sub(f.since) >= failuresSpan {
		f.since, f.names = now, map[string]bool{}
	}
	if f.names[name] || len(f.names) >= mostFailures {
		return false
	}
	f.names[name] = true
	return true
}

// tellFailure puts a failed sign-in into the audit, by a command that is refused. It takes as long for a name that nobody has, which is
// not told: people type passwords there.
func (s *server) tellFailure(c *call, state *fsm.State, name string) {
	if state.Level() < fsm.Level6 || !s.people.failed.first(errs.Clip(name)) {
		return
	}
	if state.User(name) == nil {
		name = ""
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), failureWait)
	defer cancel()
	refused := s.session(c, name, "", rand.Text())
	if _, err := s.Replica.Propose(ctx, s.commandOf(c, refused, "sign-in:"+name)); errs.CodeOf(err) != errs.Unauthorized {
		s.Logger.Warn("failed sign-in is not in the audit", "request_id", c.id, "error", err)
	}
}
