package httpapi

import "net/http"

// peopleRoutes are those about people, their sessions and who asks.
func (s *server) peopleRoutes() []route {
	get, post, patch, del := http.MethodGet, http.MethodPost, http.MethodPatch, http.MethodDelete
	return []route{
		{method: get, path: "/api/me", serve: (*server).me, about: "Says who asks, and what that may do."},

		{method: post, path: "/api/sessions", open: true, write: true, serve: (*server).signIn, about: "Signs a person in; authorised by the password in the body. The answer has the secret of a token that may do what the person may."},
		{method: post, path: pathTokenSignIn, write: true, serve: (*server).signInWithToken, about: "Exchanges the request's API token for a session with the same rights. The session ends at sign-out, when the token is revoked or expires, or after seven days."},
		{method: get, path: "/api/sessions", query: listParams, serve: (*server).listSessions, about: "Lists the caller's own sessions."},
		{method: del, path: "/api/sessions", write: true, query: []string{"id"}, serve: (*server).endSessions, about: "Ends the caller's own sessions on all nodes: all of them, the one that id names, or with id=this the one that the request comes with."},
		{method: post, path: "/api/password", open: true, write: true, serve: (*server).setPassword, about: "Sets a person's password and ends all sessions of that person; authorised by the key of a one-time link, or by the old password."},

		{method: get, path: "/api/users", query: listParams, serve: (*server).listUsers, about: "Lists the people who can sign in, with the roles that the caller may give."},
		{method: post, path: "/api/users", write: true, serve: (*server).addUser, about: "Adds a person; the answer has the one-time link to set a password, which is shown this once."},
		{method: patch, path: "/api/users/:name", write: true, serve: (*server).setUser, about: "Changes a person's roles, for the projects that the caller is an administrator of."},
		{method: post, path: "/api/users/:name/invite", write: true, serve: (*server).inviteUser, about: "Makes another one-time link to set a password; earlier links are no good any more."},
		{method: del, path: "/api/users/:name/sessions", write: true, serve: (*server).signOutUser, about: "Ends all sessions of a person, on all nodes."},
		{method: del, path: "/api/users/:name", write: true, serve: (*server).removeUser, about: "Removes a person with all sessions and tokens."},
	}
}
