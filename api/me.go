package api

import (
	"context"

	"kontiki/fsm"
)

// Me is the response to GET /api/me: the caller's identity and roles.
type Me struct {
	Name  string `json:"name"`            // the username, or the token's name if it belongs to no user
	User  bool   `json:"user,omitempty"`  // the caller is a user
	Token string `json:"token,omitempty"` // the token's name; "session" for a signed-in user
	ID    string `json:"id,omitempty"`    // ID of the token
	// Role is the role on the cluster, or "". Projects holds any higher roles on individual projects.
	Role      fsm.UserRole            `json:"role,omitempty"`
	Projects  map[string]fsm.UserRole `json:"projects,omitempty"`
	Actions   []string                `json:"actions,omitempty"` // the token is limited to these actions
	ExpiresAt fsm.Time                `json:"expires_at,omitzero"`
	Level     fsm.Level               `json:"level"`         // the cluster's feature level
	SSO       bool                    `json:"sso,omitempty"` // the user signs in through single sign-on
	// Taken is set if this API request was sent to a host name that belongs to a project, and is that project's name.
	// Cookies are not scoped by port, so the project would receive any cookies that are set for the host.
	Taken string `json:"taken,omitempty"`
	// TOTP is set if the user has enabled two-factor authentication.
	TOTP              bool `json:"totp,omitempty"`
	RecoveryCodesLeft int  `json:"recovery_codes_left,omitempty"`
}

// In returns the caller's role on a project, or on the cluster if project is "". A pull request preview has its project's roles.
func (m Me) In(project string) fsm.UserRole {
	if r, ok := m.Projects[fsm.ParentProject(project)]; ok && project != "" {
		return r
	}
	return m.Role
}

// Lacks returns "" if the caller has the role that a route requires. Otherwise it returns the required role. project is
// "" for the cluster.
func (m Me) Lacks(route, project string) fsm.UserRole {
	needed := Rules[route].Role
	has := m.In(project)
	if Rules[route].Of == OfAny && project == "" {
		for _, r := range m.Projects {
			if r.Covers(has) {
				has = r
			}
		}
	}
	if needed == "" || has != "" && has.Covers(needed) {
		return ""
	}
	return needed
}

type viaKey struct{}

// WithVia marks a request that another part of this process, such as the dashboard (fsm.ViaPage), makes on a user's
// behalf.
func WithVia(ctx context.Context, via string) context.Context {
	return context.WithValue(ctx, viaKey{}, via)
}

// Via returns the value set by WithVia, or "" for an external request.
func Via(ctx context.Context) string {
	via, _ := ctx.Value(viaKey{}).(string)
	return via
}
