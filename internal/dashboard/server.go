// Package dashboard is the server-rendered web interface. It has no state or permissions of its own: it calls the API
// in process with the signed-in user's token, so the API decides what each user sees.
//
// The handler is safe for concurrent use.
package dashboard

import (
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/deadline"
)

// assetPrefix is the path prefix of the dashboard's assets and event streams.
const assetPrefix = "/page/"

const contentSecurityPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// server serves the dashboard in front of the API.
type server struct {
	api    http.Handler
	pages  *http.ServeMux
	origin *http.CrossOriginProtection

	// Reads that are slow in a large cluster or contact other nodes, shared by all open pages.
	health       sharedRead[api.MonitoringHealth]
	stats        sharedRead[api.Stats]
	cluster      sharedRead[api.ClusterStatus]
	projectIndex cachedRead[projectIndex]
	projects     sharedRead[[]fsm.Project]
	certificates cachedRead[[]api.Certificate]
	cachedStats  cachedRead[api.Stats] // only for the fields derived from the replicated state
	usage        sharedRead[api.Usage]
	heartbeats   sharedRead[heartbeat]
}

// New returns a handler that serves the dashboard to browsers and passes all other requests to the API.
func New(backend http.Handler) http.Handler {
	s := &server{api: backend, pages: http.NewServeMux(), origin: http.NewCrossOriginProtection()}
	for pattern, show := range map[string]func(*request) (view, error){
		"GET /{$}":                      projects,
		"GET /projects/{project}":       project,
		"GET /projects/{project}/logs":  projectLogs,
		"GET /deployments/{id}":         deployment,
		"GET /deployments/{id}/compare": compare,
		"GET /nodes":                    nodes,
		"GET /nodes/{node}":             node,
		"GET /alerts":                   alerts,
		"GET /certificates":             certificates,
		"GET /channels":                 channels,
		"GET /audit":                    audit,
		"GET /new":                      newProject,
		"GET /settings":                 settings,
		"GET /settings/credentials":     credentials,
		"GET /settings/upgrade":         upgrade,
		"GET /":                         notFoundPage,
	} {
		s.pages.HandleFunc(pattern, s.page(show))
	}
	s.channelActions()
	s.pages.HandleFunc("GET /deploy", s.page(deploy))
	s.pages.HandleFunc("GET /deploy/plan", s.page(planDeploy))
	s.pages.HandleFunc("POST /deploy/plan", s.page(planDeploy)) // changes nothing, but uses POST to send the folder listing
	s.upload("POST /deploy", startDeploy)
	s.handleForm("POST /deployments/{id}/cancel", cancelDeploy)
	s.handleSecretForm("POST /deployments/{id}/link", createLink)
	s.projectActions()
	s.settingsActions()
	s.nodeActions()
	s.alertActions()
	s.pages.HandleFunc("GET /sign-in", s.signInPage)
	s.pages.HandleFunc("POST /sign-in", s.signIn)
	s.pages.HandleFunc("POST /sign-in/code", s.signInWithCode)
	s.pages.HandleFunc("POST /sign-out", s.signOut)
	s.pages.HandleFunc("GET /invite", s.passwordPage)
	s.pages.HandleFunc("POST /invite", s.setPassword)
	s.userPages()
	s.ssoPages()
	s.totpPages()
	s.pages.HandleFunc("GET /projects/{project}/log.txt", s.signedIn(s.download))
	s.pages.HandleFunc("GET /audit/export", s.signedIn(s.exportAudit))
	s.pages.HandleFunc("GET "+assetPrefix+"events", s.events)
	s.pages.HandleFunc("GET "+assetPrefix+"logs/{project}", s.logEvents)
	s.pages.HandleFunc("GET "+assetPrefix+"{file}", s.asset)
	s.pages.Handle("GET "+assetPrefix, backend)
	return deadline.Handler(s)
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.isDashboardRequest(r) {
		s.api.ServeHTTP(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	s.pages.ServeHTTP(w, r)
}

// isDashboardRequest reports whether a request is for a dashboard page or asset. API paths always go to the API, even from a
// browser.
func (s *server) isDashboardRequest(r *http.Request) bool {
	path := r.URL.Path
	switch {
	case strings.HasPrefix(path, "/api/"), strings.HasPrefix(path, "/hooks/"):
		return false
	case path == "/api", path == "/hooks", path == "/healthz", path == "/readyz", path == "/metrics":
		return false
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return strings.HasPrefix(path, assetPrefix) || strings.Contains(r.Header.Get("Accept"), "text/html")
	case http.MethodPost:
		_, form := s.pages.Handler(r)
		return form != "" && strings.Contains(r.Header.Get("Accept"), "text/html")
	}
	return false
}
