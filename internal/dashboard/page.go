package dashboard

import (
	"net/http"
	"time"

	"kontiki/errs"
)

// request is one user's request for a page.
type request struct {
	*http.Request
	server *server
	api    *apiClient
	now    time.Time
	layout *layout
	// result, if not nil, is rendered instead of a redirect. It shows a one-time value, or a form with its errors. With
	// JavaScript, it replaces the nearest element around the form that has a data-part attribute. That element must
	// have an ID.
	result *view
}

// view is what a page shows: a template and its data.
type view struct {
	name  string // template name
	title string
	data  any
	// events is the URL of the stream that signals changes; "" for the stream of all deployments.
	events string
	// refresh is the refresh interval for pages with constantly changing numbers; 0 for none.
	refresh time.Duration
}

func (s *server) newRequest(r *http.Request, token string) *request {
	return &request{Request: r, server: s, api: s.client(r, token), now: time.Now()}
}

// signedIn calls serve for users who have a token, and redirects others to the sign-in page.
func (s *server) signedIn(serve func(http.ResponseWriter, *http.Request, *request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if token := tokenOf(r); token != "" {
			serve(w, r, s.newRequest(r, token))
		} else {
			redirectToSignIn(w, r)
		}
	}
}

// page renders a page for signed-in users and redirects others to the sign-in page.
func (s *server) page(show func(*request) (view, error)) http.HandlerFunc {
	return s.signedIn(func(w http.ResponseWriter, r *http.Request, v *request) {
		f, err := v.loadLayout()
		shown := view{}
		if err == nil {
			shown, err = show(v)
		}
		status := http.StatusOK
		if err != nil {
			e := errs.From(err)
			if e.Code == errs.Unauthorized {
				clearToken(w, r)
				redirectToSignIn(w, r)
				return
			}
			status = errs.Status(e.Code)
			shown = view{name: "error", title: "Error", data: e}
		}
		f.fill(v, shown)
		render(w, status, f)
	})
}

func notFoundPage(v *request) (view, error) {
	return view{}, errs.New(errs.NotFound, "page %s not found", errs.Clip(v.URL.Path))
}
