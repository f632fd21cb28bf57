package access

import (
	"crypto/sha256"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// inviteLifetime is how long a one-time link is valid.
const inviteLifetime = fsm.Time(3 * 24 * 60 * 60 * 1000)

// administersAll reports whether the caller administers everything that the grants cover. A user without grants belongs to the cluster.
func administersAll(c *rest.Call, grants []fsm.Grant) bool {
	if len(grants) == 0 {
		return c.Administers("")
	}
	return !slices.ContainsFunc(grants, func(g fsm.Grant) bool {
		if len(g.Projects) == 0 {
			return !c.Administers("")
		}
		return slices.ContainsFunc(g.Projects, func(p string) bool { return !c.Administers(p) })
	})
}

// ownGrants returns the part of the grants that the caller may change.
func ownGrants(c *rest.Call, grants []fsm.Grant) []fsm.Grant { return partOf(grants, c.Administers) }

// partOf restricts the grants to the projects for which the predicate returns true. The project "" stands for the
// cluster.
func partOf(grants []fsm.Grant, in func(project string) bool) (part []fsm.Grant) {
	for _, g := range grants {
		switch projects := slices.DeleteFunc(slices.Clone(g.Projects), func(p string) bool { return !in(p) }); {
		case len(projects) > 0:
			part = append(part, fsm.Grant{Role: g.Role, Projects: projects})
		case len(g.Projects) == 0 && in(""):
			part = append(part, g)
		}
	}
	return part
}

// mayGrant returns an error if the grants are invalid or the caller may not assign them.
func mayGrant(c *rest.Call, grants []fsm.Grant) error {
	if _, err := fsm.CheckGrants(grants); err != nil {
		return err
	}
	if !administersAll(c, grants) {
		return errs.New(errs.Forbidden, "you can only grant roles on projects that you administer").WithField("grants").
			WithHint("specify only projects that you administer, or ask an administrator of all the affected projects to make this change")
	}
	return nil
}

// user returns the user named in the URL, or nil. If the user is missing locally, it syncs with the leader first,
// because authorization requires the user's roles.
func (s *Handlers) user(c *rest.Call) (*fsm.User, error) {
	if u := c.Replica.State().User(c.Param("name")); u != nil {
		return u, nil
	}
	if err := c.CatchUp(); err != nil {
		return nil, err
	}
	return c.Replica.State().User(c.Param("name")), nil
}

// managedUser returns the user named in the URL. It fails unless the caller administers all of that user's roles.
// Otherwise the caller could gain those roles, for example by creating a one-time link and signing in as the user. For
// a nonexistent user it returns nil, nil, so that retried requests can succeed.
func (s *Handlers) managedUser(c *rest.Call) (*fsm.User, error) {
	u, err := s.user(c)
	switch {
	case err != nil:
		return nil, err
	case u == nil || administersAll(c, u.Grants):
		return u, nil
	case len(ownGrants(c, u.Grants)) == 0:
		return nil, fsm.NotFound("user", u.Name)
	}
	return nil, errs.New(errs.Forbidden, "you cannot manage the account of user %s, who also has roles outside the projects that you administer", u.Name).
		WithHint("change only the roles on your own projects, or ask a cluster administrator")
}

func (s *Handlers) ListUsers(c *rest.Call, state *fsm.State) error {
	return rest.List(c, "users", state.Users(), func(u *fsm.User) (fsm.User, string, bool) {
		shown := *u
		shown.Grants = append([]fsm.Grant{}, ownGrants(c, u.Grants)...)
		if now := fsm.Now(); now < u.InviteUntil && state.UserByInvite(u.Invite, now) == nil { // it has ended with its creator's rights
			shown.InviteUntil = 0
		}
		if u.SSO != nil && !c.Administers("") { // the groups would reveal the user's other roles
			shown.SSO = &fsm.SSOIdentity{Issuer: u.SSO.Issuer, Subject: u.SSO.Subject, ExpiresAt: u.SSO.ExpiresAt}
		}
		return shown, u.Name, c.Administers("") || len(shown.Grants) > 0
	})
}

func (s *Handlers) AddUser(c *rest.Call, in api.UserAdd) error {
	if err := fsm.CheckUserName(in.Name); err != nil {
		return err
	}
	if err := mayGrant(c, in.Grants); err != nil {
		return err
	}
	if err := c.CatchUp(); err != nil { // a similar name may just have been added through another node
		return err
	}
	if err := checkNewUser(c, c.Replica.State(), in.Name); err != nil {
		return err
	}
	return s.invite(c, http.StatusCreated, fsm.UserPut{Name: in.Name, New: true, Grants: fsm.MergeGrants(in.Grants)})
}

func (s *Handlers) InviteUser(c *rest.Call) error {
	u, err := s.managedUser(c)
	if err != nil {
		return err
	}
	if u == nil {
		return fsm.NotFound("user", c.Param("name"))
	}
	return s.invite(c, http.StatusOK, fsm.UserPut{Name: u.Name, Had: u.Grants})
}

// invite commits the user with a new one-time link and responds with the link.
func (s *Handlers) invite(c *rest.Call, status int, put fsm.UserPut) error {
	secret, err := c.NewSecret("invite")
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(secret))
	put.Invite, put.InviteUntil, put.InvitedBy = sum[:], fsm.Now()+inviteLifetime, c.State.IssuerOf(c.Token)
	if _, err := c.Propose(put, c.Doc); err != nil {
		return err
	}
	state := c.Replica.State()
	u := state.User(put.Name)
	if u == nil {
		return rest.DeletedSince("user", put.Name)
	}
	// Browsers do not send the fragment, so no server or proxy can log the key.
	link := s.dashboardURL(c, state) + "/invite#" + url.Values{"name": {u.Name}, "key": {secret}}.Encode()
	return c.Reply(status, api.Invited{User: *u, Link: link})
}

// dashboardURL returns the URL at which others can reach the dashboard. It prefers api_domain, then the request's host
// unless that is a loopback address or a project's host, then this node's API address.
func (s *Handlers) dashboardURL(c *rest.Call, state *fsm.State) string {
	settings, host := state.Settings(), c.Request.Host
	if settings.APIDomain != "" {
		if settings.HTTPSPort != 0 && settings.HTTPSPort != 443 {
			return "https://" + net.JoinHostPort(settings.APIDomain, strconv.Itoa(settings.HTTPSPort))
		}
		return "https://" + settings.APIDomain
	}
	if !isLocalHost(host) && rest.ProjectAt(state, host) == "" {
		return "https://" + host
	}
	for n := range state.Nodes() {
		if n.ID == c.Node.ID() && n.APIAddr != "" && !isLocalHost(n.APIAddr) {
			return "https://" + n.APIAddr
		}
	}
	if c.Request.TLS != nil {
		return "https://" + host
	}
	return "http://" + host
}

// isLocalHost reports whether host is empty, or a loopback or unspecified address.
func isLocalHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	ip := net.ParseIP(host)
	return host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost") || ip != nil && (ip.IsLoopback() || ip.IsUnspecified())
}

func (s *Handlers) SetUser(c *rest.Call, in api.UserSet) error {
	u, err := s.user(c)
	if err != nil {
		return err
	}
	// Report "not found" if the request removes roles from a user who has none on the caller's projects. Granting a
	// role to such a user is allowed.
	if u == nil || len(in.Grants) == 0 && len(ownGrants(c, u.Grants)) == 0 {
		return fsm.NotFound("user", c.Param("name"))
	}
	others := partOf(u.Grants, func(project string) bool { return !c.Administers(project) })
	if len(in.Grants) > 0 || len(others) == 0 {
		if err := mayGrant(c, in.Grants); err != nil {
			return err
		}
	}
	if _, err := c.Propose(fsm.UserPut{Name: u.Name, Grants: fsm.MergeGrants(append(others, in.Grants...)), Had: u.Grants}, c.Doc); err != nil {
		return err
	}
	made := c.Replica.State().User(u.Name)
	if made == nil {
		return rest.DeletedSince("user", u.Name)
	}
	shown := *made
	shown.Grants = ownGrants(c, made.Grants)
	return c.Reply(http.StatusOK, shown)
}

func (s *Handlers) SignOutUser(c *rest.Call) error {
	if _, err := s.managedUser(c); err != nil {
		return err
	}
	return c.Submit(fsm.SessionEnd{User: c.Param("name")})
}

func (s *Handlers) RemoveUser(c *rest.Call) error {
	u, err := s.managedUser(c)
	if err != nil {
		return err
	}
	remove := fsm.UserRemove{Name: c.Param("name")}
	if u != nil {
		remove.Had = u.Grants
	}
	return c.Submit(remove)
}
