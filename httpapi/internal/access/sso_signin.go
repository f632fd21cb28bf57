package access

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/auth"
	"kontiki/internal/auth/oidc"
)

// ssoTimeout is how long a user has to sign in at the provider.
const ssoTimeout = fsm.Time(15 * 60 * 1000)

// ssoRequest derives a sign-in's state, nonce and PKCE verifier from its secret, with the key that all nodes share. Nothing is
// stored, so anonymous requests cannot fill the log, and any node can handle the callback. A matching state also proves that
// the secret, which begins with its expiry, was issued by a node for this provider.
func (s *Handlers) ssoRequest(config *fsm.SSO, secret string) oidc.Request {
	derive := func(purpose string) string {
		sum := sha256.Sum256(s.digest([]byte(strings.Join([]string{"sso", purpose, config.Issuer, config.ClientID, secret}, "\x00"))))
		return base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return oidc.Request{State: derive("state"), Nonce: derive("nonce"), Verifier: derive("verifier")}
}

// ssoConfig returns the current configuration for a sign-in at the request's host. Without a leader it uses the local state,
// so that an election does not fail a sign-in. That is safe because Apply checks the issuer, the groups and the name again.
func (s *Handlers) ssoConfig(c *rest.Call) (*fsm.SSO, error) {
	c.RefreshState(0)
	state := c.Replica.State()
	if state.SSO() == nil {
		return nil, errs.New(errs.Conflict, "single sign-on is not enabled").WithHint("sign in with a password or an API token")
	}
	return state.SSO(), checkSignInHost(c, state)
}

func (s *Handlers) StartSSO(c *rest.Call) error {
	config, err := s.ssoConfig(c)
	if err != nil {
		return err
	}
	defer c.TakeLong()()
	expiry := fsm.Now() + ssoTimeout
	secret := fmt.Sprintf("%d-%s", expiry, rand.Text())
	request := s.ssoRequest(config, secret)
	address, err := s.provider.AuthURL(c.Request.Context(), config.SSOProvider, request)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusCreated, api.SSOAuthorization{URL: address, State: request.State, Secret: secret, ExpiresAt: expiry})
}

func (s *Handlers) SignInWithSSO(c *rest.Call, in api.SSOCallback) error {
	config, err := s.ssoConfig(c)
	if err != nil {
		return err
	}
	defer c.TakeLong()()
	id, err := s.verifyCallback(c, config, in)
	if err != nil {
		return err
	}
	c.RefreshState(0) // the user may have signed in through another node in the meantime
	state := c.Replica.State()
	secret := secretPrefix + rand.Text() + rand.Text()
	mapped, _ := config.Match(id.Groups)
	begin := fsm.SessionSSO{Identity: fsm.SSOIdentity{Issuer: config.Issuer, Subject: id.Subject, Groups: mapped}, Token: s.session(c, "", "", secret).Token}
	user := state.UserBySubject(config.Issuer, id.Subject)
	if user != nil {
		begin.Name = user.Name
	} else {
		begin.Name = ssoUserName(state, config.Issuer, id)
	}
	actor := begin.Name
	if len(mapped) == 0 {
		actor = "sign-in:" + actor
		// A denial that changes nothing is audited at a limited rate, because anyone may have an account at the provider.
		if (user == nil || len(user.Grants) == 0) && !s.failed.first(actor) {
			return accessDenied(config, id)
		}
	}
	if _, err := c.Commit(s.commandOf(c, begin, actor)); err != nil && errs.CodeOf(err) != errs.Forbidden {
		return err
	}
	session := c.Replica.State().Token(begin.Token.ID)
	if session == nil {
		return accessDenied(config, id)
	}
	return c.Reply(http.StatusCreated, api.SignedIn{Name: session.User, Secret: secret, ExpiresAt: session.ExpiresAt})
}

// verifyCallback checks that a callback belongs to the sign-in that the client started, and redeems its code.
func (s *Handlers) verifyCallback(c *rest.Call, config *fsm.SSO, in api.SSOCallback) (oidc.Identity, error) {
	request := s.ssoRequest(config, in.Secret)
	prefix, _, _ := strings.Cut(in.Secret, "-")
	expiry, _ := strconv.ParseInt(prefix, 10, 64) // 0 if invalid
	if subtle.ConstantTimeCompare([]byte(in.State), []byte(request.State)) != 1 || fsm.Now() >= fsm.Time(expiry) || in.Code == "" {
		return oidc.Identity{}, errs.New(errs.Unauthorized, "the sign-in request is invalid or has expired").WithHint("sign in again")
	}
	secret, err := c.Unseal(ssoScope, config.ClientSecret)
	if err != nil {
		return oidc.Identity{}, err
	}
	attempt := auth.Attempt{Client: s.client(c), Account: s.client(c)}
	if err := s.ssoGuard.Begin(attempt); err != nil {
		return oidc.Identity{}, err
	}
	id, err := s.provider.Exchange(c.Request.Context(), config.SSOProvider, secret, request, in.Code)
	if errs.CodeOf(err) != errs.Unauthorized && c.Request.Context().Err() == nil { // only rejected and abandoned attempts count
		s.ssoGuard.Succeeded(attempt)
	}
	if err != nil {
		c.Logger.Warn("single sign-on failed", "request_id", c.ID, "error", err)
	}
	return id, err
}

// accessDenied tells a user without a mapped group what an administrator needs to know.
func accessDenied(config *fsm.SSO, id oidc.Identity) error {
	if len(id.Groups) == 0 {
		return errs.New(errs.Forbidden, "access denied: the provider reported no groups for you in the %q claim", config.GroupsClaim).
			WithHint("ask an administrator to add you to a group, or to check the scopes and the groups claim")
	}
	const listed = 10
	var names []string
	for _, g := range id.Groups[:min(len(id.Groups), listed)] {
		names = append(names, strconv.Quote(errs.Clip(g)))
	}
	if more := len(id.Groups) - listed; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return errs.New(errs.Forbidden, "access denied: none of your groups has a role (your groups: %s)", strings.Join(names, ", ")).
		WithHint("ask an administrator to give one of your groups a role: kontiki sso map GROUP --role ROLE")
}

// ssoUserName returns a valid name for a new user. If the suggested name could be mistaken for that of a user or token, it gets
// a suffix that is derived from the identity.
func ssoUserName(state *fsm.State, issuer string, id oidc.Identity) string {
	const maxLength = 55 // in bytes; leaves room for the suffix
	name := strings.Map(func(r rune) rune {
		if (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("._@+", r)) && !strings.ContainsAny(rest.SkeletonsOf(string(r)).Folded, ": ") {
			return r
		}
		return '-'
	}, id.Name)
	name = strings.Trim(strings.ToValidUTF8(name[:min(len(name), maxLength)], ""), ".-_@+")
	if fsm.CheckUserName(name) != nil || rest.SkeletonsOf(name).Folded == "" {
		name = ""
	}
	candidate, sum := name, sha256.Sum256([]byte(issuer+"\x00"+id.Subject))
	for candidate == "" || rest.SimilarUser(state, candidate) != nil || similarToken(state, candidate) { // a name with a suffix may be taken too
		candidate = cmp.Or(name, "user") + "-" + hex.EncodeToString(sum[:4])
		sum = sha256.Sum256(sum[:])
	}
	return candidate
}
