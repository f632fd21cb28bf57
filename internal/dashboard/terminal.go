package dashboard

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	execstream "kontiki/internal/exec/stream"
)

// terminalPage opens a shell in one of a service's containers.
type terminalPage struct {
	Project, Service string
	Socket           string // path of the WebSocket
}

func terminal(v *request) (view, error) {
	if _, err := v.api.Project(v.Context(), v.project()); err != nil {
		return view{}, err
	}
	if role := v.layout.Lacks("GET /api/projects/:project/exec", v.project()); role != "" {
		return view{}, errs.New(errs.Forbidden, "a terminal requires the %s role", role).WithHint("ask an administrator for access")
	}
	p := terminalPage{Project: v.project(), Service: v.URL.Query().Get("service")}
	p.Socket = assetPrefix + "terminal/" + url.PathEscape(p.Project) + "?" + url.Values{"service": {p.Service}}.Encode()
	return view{name: "terminal", title: "Terminal of " + cmp.Or(p.Service, p.Project), data: p, events: projectEvents(p.Project)}, nil
}

// allowInlineStyles relaxes the content security policy for xterm.js, which creates style elements.
func allowInlineStyles(page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", strings.Replace(contentSecurityPolicy, "style-src 'self'", "style-src 'self' 'unsafe-inline'", 1))
		page(w, r)
	}
}

// terminalSocket passes a WebSocket to the API's exec route with the user's session, which a browser cannot send as a token. The API
// authorizes and audits it, selects the container, and closes it when the session ends.
func (s *server) terminalSocket(w http.ResponseWriter, r *http.Request) {
	// Browsers send the cookie from every page of the same site, including deployed applications, and WebSocket has no CORS.
	scheme := map[bool]string{true: "https://", false: "http://"}[isHTTPS(r)]
	if !strings.EqualFold(r.Header.Get("Origin"), scheme+r.Host) {
		http.Error(w, "a terminal can be opened only from the dashboard", http.StatusForbidden)
		return
	}
	exec := r.Clone(r.Context())
	exec.URL = &url.URL{Path: "/api/projects/" + r.PathValue("project") + "/exec", RawPath: "/api/projects/" + url.PathEscape(r.PathValue("project")) + "/exec"}
	if service := r.URL.Query().Get("service"); service != "" {
		exec.URL.RawQuery = url.Values{"service": {service}}.Encode()
	}
	exec.Header.Del("Cookie")
	result := &response{header: http.Header{}, download: w}
	s.client(r, tokenOf(r)).serve(result, exec)
	if result.streams() {
		return
	}
	// A script cannot read the response to a failed handshake, so the refusal is sent as the end of a session.
	var refusal api.ErrorBody
	if json.Unmarshal(result.body.Bytes(), &refusal) != nil || refusal.Error.Code == "" {
		refusal.Error.Error = *errs.New(errs.Unavailable, "the node responded with status %d", result.status)
	}
	conn, err := execstream.Accept(w, r)
	if err != nil {
		return // Accept has responded
	}
	defer conn.Close()
	if conn.Send(api.ExecMessage{Type: api.ExecExit, Error: &refusal.Error.Error}) == nil {
		for range 2 { // the browser's start message, then its close: closing first could discard the refusal
			_, _ = conn.Read()
		}
	}
}
