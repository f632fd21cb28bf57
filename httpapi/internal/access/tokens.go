package access

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

const (
	minTokenLifetime = fsm.Millis(60 * 1000)
	maxTokenLifetime = fsm.Millis(10 * 365 * 24 * 60 * 60 * 1000)
)

// ListTokens lists the tokens that the caller may revoke. It excludes sessions.
func (s *Handlers) ListTokens(c *rest.Call, state *fsm.State) error {
	return rest.List(c, "tokens", state.Tokens(), func(t *fsm.Token) (*fsm.Token, string, bool) {
		return t, t.ID, managesToken(c, t)
	})
}

// managesToken reports whether the caller may see and revoke a token. A cluster administrator manages all tokens. Other
// callers manage their own tokens, those created with the current token, and those limited to projects that they
// administer.
func managesToken(c *rest.Call, t *fsm.Token) bool {
	switch {
	case t.Session:
		return false
	case c.Rights.Role("") == fsm.Admin, t.ID == c.Token.ID, t.Maker == c.Token.ID:
		return true
	case t.User != "":
		return c.Rights.User != nil && t.User == c.Rights.User.Name && len(c.Token.Grants) == 0
	}
	return t.Role == fsm.TokenLimited && !slices.ContainsFunc(t.Grants, func(g fsm.Grant) bool {
		return len(g.Projects) == 0 || slices.ContainsFunc(g.Projects, func(p string) bool { return c.Rights.Role(p) != fsm.Admin })
	})
}

// secretPrefix starts every API token, so that tokens can be told apart from other secrets.
const secretPrefix = "kt_"

func (s *Handlers) CreateToken(c *rest.Call, in api.TokenCreate) error {
	token, err := newToken(c, in, fsm.Now())
	if err != nil {
		return err
	}
	secret, err := c.NewSecret("token")
	if err != nil {
		return err
	}
	secret = secretPrefix + secret
	hash := sha256.Sum256([]byte(secret))
	token.Hash = hash[:]
	if in.Hash != "" { // kontiki login generated the secret on the client
		if token.Hash, err = loginHash(in.Hash); err != nil {
			return err
		}
		secret = ""
	}
	if _, err := c.Propose(fsm.TokenCreate{Token: token}, c.Doc); err != nil {
		return err
	}
	made := c.Replica.State().TokenByHash(token.Hash)
	if made == nil {
		return rest.DeletedSince("token", in.Name)
	}
	c.Writer.Header().Set("Location", "/api/tokens/"+made.ID)
	return c.Reply(http.StatusCreated, api.TokenCreated{Token: *made, Secret: secret})
}

// newToken builds a token, without its secret, whose permissions and lifetime do not exceed the caller's.
func newToken(c *rest.Call, in api.TokenCreate, now fsm.Time) (fsm.Token, error) {
	t := fsm.Token{ID: fsm.NewID(), Name: in.Name, Role: fsm.TokenLimited}
	if err := rest.CheckName("name", "token", in.Name); err != nil {
		return t, err
	}
	var err error
	if t.Grants, err = grantsOf(in); err != nil {
		return t, err
	}
	if t.Actions, err = actionsOf(in.Actions); err != nil {
		return t, err
	}
	if in.TTL != 0 && (in.TTL < minTokenLifetime || in.TTL > maxTokenLifetime) {
		return t, errs.New(errs.Invalid, "invalid token lifetime %s", in.TTL.Std()).WithField("ttl").WithHint("use a duration from 1m to 87600h, or omit it")
	}
	if in.TTL != 0 {
		t.ExpiresAt = now + fsm.Time(in.TTL)
	}
	if !c.Rights.Covers(t.Grants) {
		return t, errs.New(errs.Forbidden, "a token cannot have more permissions than your own role (%s)", describeRoles(c)).WithField("role").
			WithHint("ask an administrator to create the token, or omit the role to give the token your own permissions")
	}
	own := c.Rights.User != nil && (len(t.Grants) == 0 || in.Hash != "") // the token acts as the user, rather than being an independent service token
	if own && in.Hash != "" && c.Rights.User.SSO != nil {                // a login ends with the sign-in, instead of being suspended until the next one
		end := min(c.Rights.User.SSO.ExpiresAt, cmp.Or(c.Token.ExpiresAt, c.Rights.User.SSO.ExpiresAt))
		t.ExpiresAt = min(cmp.Or(t.ExpiresAt, end), end)
	}
	if own || c.Rights.Role("") != fsm.Admin {
		err := bindToCaller(c, &t)
		return t, err
	}
	if len(t.Grants) == 0 {
		t.Grants = []fsm.Grant{{Role: fsm.Admin}}
	}
	all := slices.ContainsFunc(t.Grants, func(g fsm.Grant) bool { return g.Role == fsm.Admin && len(g.Projects) == 0 })
	if all && len(t.Actions) == 0 && t.ExpiresAt == 0 {
		t.Role, t.Grants = fsm.TokenAdmin, nil
	}
	return t, nil
}

// bindToCaller makes a new token depend on the calling user, so that it becomes invalid when the user is removed. If the
// caller's token is limited or belongs to no user, the new token also depends on that token and cannot outlive it. A
// token that is created from a dashboard session or a kontiki login token remains valid after sign-out.
func bindToCaller(c *rest.Call, t *fsm.Token) error {
	t.User = c.Token.User
	if c.Token.Session || t.User != "" && len(c.Token.Grants) == 0 && c.Token.ExpiresAt == 0 {
		return nil
	}
	t.Maker = c.Token.ID
	if len(t.Grants) == 0 {
		t.Grants = c.Token.Grants
	}
	end := c.Token.ExpiresAt
	switch {
	case end == 0:
	case t.ExpiresAt == 0:
		t.ExpiresAt = end
	case t.ExpiresAt > end:
		return errs.New(errs.Forbidden, "the new token cannot expire later than your current token, which expires on %s", end.Std().Format("2006-01-02 15:04 UTC")).
			WithField("ttl").WithHint("omit the lifetime so that both tokens expire at the same time")
	}
	return nil
}

// loginHash parses the hash of a secret that kontiki login generated.
func loginHash(text string) ([]byte, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != sha256.Size {
		return nil, errs.New(errs.Invalid, "hash must be a hex-encoded SHA-256 digest").WithField("hash").WithHint("omit the hash to have the server generate the token's secret")
	}
	return b, nil
}

// describeRoles describes the caller's roles for an error message.
func describeRoles(c *rest.Call) string {
	var out []string
	if r := c.Rights.Role(""); r != "" {
		out = append(out, string(r)+" for the cluster")
	}
	for _, p := range c.Rights.Projects() {
		if r := c.Rights.Role(p); r != "" && r != c.Rights.Role("") {
			out = append(out, string(r)+" for "+p)
		}
	}
	if more := len(out) - 3; more > 0 {
		out = append(out[:3], "others")
	}
	return strings.Join(out, ", ")
}

// grantsOf returns the requested grants. If the request has none, the token gets its creator's roles.
func grantsOf(in api.TokenCreate) ([]fsm.Grant, error) {
	switch {
	case len(in.Grants) > 0 && (in.Role != "" || len(in.Projects) > 0):
		return nil, errs.New(errs.Invalid, "the grants field cannot be combined with the role and projects fields").WithField("grants").WithHint("use either grants, or role and projects")
	case len(in.Grants) > 0:
		return fsm.CheckGrants(in.Grants)
	case in.Role != "":
		return fsm.CheckGrants([]fsm.Grant{{Role: fsm.UserRole(in.Role), Projects: in.Projects}})
	case len(in.Projects) > 0:
		return nil, errs.New(errs.Invalid, "a role is required when projects are specified").WithField("role").WithHint("use viewer, deployer, operator or admin")
	}
	return nil, nil
}

// actionsOf validates, sorts and deduplicates the actions that a token is limited to.
func actionsOf(actions []string) ([]string, error) {
	known := slices.Sorted(maps.Keys(api.Actions))
	for _, a := range actions {
		if !slices.Contains(known, a) {
			return nil, rest.UnknownName("action", a, "actions", known)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(actions))), nil
}

// RevokeToken revokes the token with the ID or name in the path.
func (s *Handlers) RevokeToken(c *rest.Call) error {
	t := c.Replica.State().Token(c.Param("id"))
	if t == nil || !managesToken(c, t) {
		err := c.CatchUp() // the token may just have been created through another node
		if err == nil {
			t, err = managedToken(c, c.Replica.State(), c.Param("id"))
		}
		if err != nil {
			return err
		}
	}
	return c.Submit(fsm.TokenRevoke{ID: t.ID})
}

// managedToken finds a token by ID or name among those that the caller may revoke. A name refers to a revoked or
// expired token only if no valid token has that name.
func managedToken(c *rest.Call, state *fsm.State, ref string) (*fsm.Token, error) {
	var found *fsm.Token
	var valid []string
	for t := range state.Tokens() {
		if t.ID != ref && t.Name != ref || !managesToken(c, t) {
			continue
		}
		// A single sign-on user's suspended token counts as valid, because it works again after the next sign-in.
		if t.RevokedAt == 0 && (t.ExpiresAt == 0 || t.ExpiresAt > fsm.Now()) {
			found, valid = t, append(valid, t.ID+" ("+cmp.Or(t.User, "no user")+")")
		} else if len(valid) == 0 {
			found = t
		}
	}
	switch {
	case found == nil:
		return nil, fsm.NotFound("token", ref)
	case len(valid) > 1:
		return nil, errs.New(errs.Conflict, "%d tokens are named %q: %s", len(valid), ref, strings.Join(valid[:min(len(valid), 10)], ", ")).
			WithHint("revoke a token by its ID: kontiki token revoke <ID>")
	}
	return found, nil
}
