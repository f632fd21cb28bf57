// Package dashboard is the dashboard: pages for people, rendered by the node that is asked. It has no state and no rights of its own. It
// asks the API in the same process, with the token that the user signed in with, so that what a page shows and to whom is what the
// API answers.
//
// A handler may serve any number of requests at once.
package dashboard

import (
	"net/http"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/deadline"
)

// own begins the paths that only pages ask for: what they are made of, and their streams.
const own = "/page/"

// site is the pages before an API.
type site struct {
	api    http.Handler
	pages  *http.ServeMux
	origin *http.CrossOriginProtection

	// What takes long to read in a large cluster or asks other nodes, for all open pages.
	health       rounds[api.MonitoringHealth]
	stats        rounds[api.Stats]
	cluster      rounds[api.ClusterStatus]
	deployed     kept[deployed]
	certificates kept[[]api.Certificate]
	counted      kept[api.Stats] // for what of it the state alone decides
	usage        rounds[api.Usage]
	pulses       rounds[pulse]
}

// New gives a handler that answers browsers with pages, and everything else as the API does.
func New(behind http.Handler) http.Handler {
	s := &site{api: behind, pages: http.NewServeMux(), origin: http.NewCrossOriginProtection()}
	for pattern, show := range map[string]func(*visit) (view, error){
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
		"GET /":                         nowhere,
	} {
		s.pages.HandleFunc(pattern, s.page(show))
	}
	s.channelActs()
	s.pages.HandleFunc("GET /deploy", s.page(deploy))
	s.pages.HandleFunc("GET /deploy/plan", s.page(planDeploy))
	s.pages.HandleFunc("POST /deploy/plan", s.page(planDeploy)) // with the list of a folder; it changes nothing
	s.upload("POST /deploy", startDeploy)
	s.act("POST /deployments/{id}/cancel", cancelDeploy)
	s.projectActions()
	s.settingsActions()
	s.nodeActions()
	s.alertActions()
	s.pages.HandleFunc("GET /sign-in", s.askWho)
	s.pages.HandleFunc("POST /sign-in", s.signIn)
	s.pages.HandleFunc("POST /sign-out", s.signOut)
	s.pages.HandleFunc("GET /invite", s.askPassword)
	s.pages.HandleFunc("POST /invite", s.setPassword)
	s.peoplePages()
	s.pages.HandleFunc("GET /projects/{project}/log.txt", s.download)
	s.pages.HandleFunc("GET /audit/export", s.exportAudit)
	s.pages.HandleFunc("GET "+own+"events", s.events)
	s.pages.HandleFunc("GET "+own+"logs/{project}", s.logEvents)
	s.pages.HandleFunc("GET "+own+"{file}", s.asset)
	s.pages.Handle("GET "+own, behind)
	return deadline.Handler(s)
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.forPeople(r) {
		s.api.ServeHTTP(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	s.pages.ServeHTTP(w, r)
}

// forPeople reports whether a browser asks for a page, or a page for one of its parts. The API's paths are the API's for browsers too.
func (s *site) forPeople(r *http.Request) bool {
	path := r.URL.Path
	switch {
	case strings.HasPrefix(path, "/api/"), strings.HasPrefix(path, "/hooks/"):
		return false
	case path == "/api", path == "/hooks", path == "/healthz", path == "/readyz", path == "/metrics":
		return false
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return strings.HasPrefix(path, own) || strings.Contains(r.Header.Get("Accept"), "text/html")
	case http.MethodPost:
		_, form := s.pages.Handler(r)
		return form != "" && strings.Contains(r.Header.Get("Accept"), "text/html")
	}
	return false
}

// visit is one user's request for a page.
type visit struct {
	*http.Request
	site   *site
	ask    *asker
	now    time.Time
	around *frame
	// shows is what an action answers with in place of leading to another page: what is shown once, or a form with what is wrong in it.
	// With script it takes the place of the part of the page that the form is in, which has the attribute data-part and an ID.
	shows *view
}

// view is what a page shows: a template and its data.
type view struct {
	name  string // of the template
	title string
	data  any
	// events is the stream that says when the page has changed; "" for that of all deployments.
	events string
	// every is how often the page is read though nothing has happened: for numbers that move all the time. 0 for never.
	every time.Duration
}

func (s *site) visit(r *http.Request, token string) *visit {
	return &visit{Request: r, site: s, ask: &asker{api: s.api, of: r, token: token}, now: time.Now()}
}

// page shows a page to who has signed in, and leads everybody else to where they can.
func (s *site) page(show func(*visit) (view, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		token := tokenOf(r)
		if token == "" {
			toSignIn(w, r)
			return
		}
		v := s.visit(r, token)
		f, err := v.frame()
		shown := view{}
		if err == nil {
			shown, err = show(v)
		}
		status := http.StatusOK
		if err != nil {
			e := errs.From(err)
			if e.Code == errs.Unauthorized {
				forget(w, r)
				toSignIn(w, r)
				return
			}
			status = errs.Status(e.Code)
			shown = view{name: "error", title: "Not shown", data: e}
		}
		f.fill(v, shown)
		render(w, status, f)
	}
}

func nowhere(v *visit) (view, error) {
	return view{}, errs.New(errs.NotFound, "there is no page %s", errs.Clip(v.URL.Path))
}
