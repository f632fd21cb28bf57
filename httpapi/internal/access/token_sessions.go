package access

import (
	"crypto/rand"
	"net/http"
	"slices"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// FindToken returns the API token or session whose secret has the given hash, or nil.
func (s *Handlers) FindToken(state *fsm.State, hash []byte) *fsm.Token {
	if t := state.TokenByHash(hash); t != nil {
		return t
	}
	return s.local.find(hash)
}

// SignInWithToken exchanges the request's API token for a session with the same rights. It is the only route to which the
// dashboard may send an API token.
//
// The session is replicated if possible. Below fsm.Level8, or while the cluster cannot commit, it is kept in this node's memory
// instead, so that the dashboard remains available during an upgrade or an outage.
func (s *Handlers) SignInWithToken(c *rest.Call) error {
	if c.Session != nil {
		return errs.New(errs.Conflict, "a session token cannot be used to create another session").WithHint("sign in with an API token")
	}
	if err := checkSignInHost(c, c.State); err != nil {
		return err
	}
	secret, session, err := s.replicatedSession(c)
	if errs.Transient(err) || errs.CodeOf(err) == errs.UpgradePending {
		// Use a new secret, because the failed proposal may still be committed.
		secret, session = s.newTokenSession(c)
		session.Session, session.CreatedAt = true, fsm.Now()
		s.local.add(&session)
		c.Logger.Info("started a sign-in session that is valid only on this node", "actor", c.Actor(), "reason", err)
	} else if err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, api.SignedIn{Name: c.Rights.Name(), Secret: secret, ExpiresAt: session.ExpiresAt})
}

func (s *Handlers) replicatedSession(c *rest.Call) (secret string, session fsm.Token, err error) {
	if level := c.State.Level(); !level.Has(feature.TokenSessions) {
		return "", session, fsm.UpgradePending(fsm.Level(feature.TokenSessions), level, nil)
	}
	if err := c.Node.Ready(); err != nil {
		return "", session, errs.New(errs.Unavailable, "this node cannot save the session: %w", err)
	}
	secret, session = s.newTokenSession(c)
	_, err = c.Commit(c.Command(fsm.SessionBegin{Token: session}))
	return secret, session, err
}

func (s *Handlers) newTokenSession(c *rest.Call) (secret string, session fsm.Token) {
	secret = secretPrefix + rand.Text() + rand.Text()
	session = s.session(c, c.Token.User, "", secret).Token
	session.Maker = c.Token.ID
	if c.Token.ExpiresAt != 0 {
		session.ExpiresAt = min(session.ExpiresAt, c.Token.ExpiresAt)
	}
	return secret, session
}

// localSessions holds the sessions that are not replicated, oldest first. It is safe for concurrent use.
type localSessions struct {
	mu  sync.Mutex
	all []*fsm.Token
}

// maxLocalSessions limits the local sessions per token. At the limit, the oldest session is evicted.
const maxLocalSessions = 50

func (l *localSessions) add(session *fsm.Token) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, session)
	excess := -maxLocalSessions
	for _, t := range l.all {
		if t.Maker == session.Maker {
			excess++
		}
	}
	l.all = slices.DeleteFunc(l.all, func(t *fsm.Token) bool {
		if t.Maker == session.Maker && excess > 0 {
			excess--
			return true
		}
		return t.ExpiresAt <= session.CreatedAt
	})
}

func (l *localSessions) find(hash []byte) *fsm.Token {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, func(t *fsm.Token) bool { return slices.Equal(t.Hash, hash) }); i >= 0 {
		return l.all[i]
	}
	return nil
}

// end removes the sessions that match, and reports whether there were any.
func (l *localSessions) end(match func(*fsm.Token) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.all)
	l.all = slices.DeleteFunc(l.all, match)
	return len(l.all) < before
}
