package dashboard

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
)

// maxActionSize is the maximum size of a form in bytes. File uploads are streamed by upload instead.
const maxActionSize = 1 << 20

// act registers a form handler that calls the API as the user and then redirects to another page. Forms include the
// "once" template, which makes resubmitting safe. An error is shown next to the form with JavaScript, and as a page
// without.
func (s *site) act(pattern string, do func(*visit) (next string, err error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxActionSize)
		s.acted(w, r, func(v *visit) (string, error) {
			if err := r.ParseForm(); err != nil {
				return "", errs.New(errs.Invalid, "cannot parse the form: %w", err)
			}
			v.ask.once = onceFor(r.PostForm)
			return do(v)
		})
	})
}

// onceFor returns the idempotency key of a form. The key changes when the form's content does.
func onceFor(form url.Values) string {
	if form.Get("once") == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(form.Encode()))
	return hex.EncodeToString(sum[:])
}

// upload registers a handler that streams the request body itself, without an overall timeout.
func (s *site) upload(pattern string, do func(*visit) (next string, err error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		body := &longBody{ReadCloser: r.Body, conn: http.NewResponseController(w)}
		r.Body = body
		s.acted(w, r, func(v *visit) (string, error) {
			next, err := do(v)
			body.rest()
			return next, err
		})
	})
}

func (s *site) acted(w http.ResponseWriter, r *http.Request, do func(*visit) (string, error)) {
	token := tokenOf(r)
	if token == "" {
		toSignIn(w, r)
		return
	}
	v := s.visit(r, token)
	next, err := "", s.ownForm(r)
	if err == nil {
		next, err = do(v)
	}
	if err != nil || v.shows != nil {
		respondToForm(w, v, err)
		return
	}
	keepIndex(w, r, v.ask)
	http.Redirect(w, r, localPath(next), http.StatusSeeOther)
}

// ownForm rejects cross-origin form submissions.
func (s *site) ownForm(r *http.Request) error {
	if s.origin.Check(r) != nil {
		return errs.New(errs.Forbidden, "cross-origin form submissions are not allowed")
	}
	return nil
}

// respondToForm renders the result of a form or its error, with as much of the page frame as is available.
func respondToForm(w http.ResponseWriter, v *visit, err error) {
	status := http.StatusOK
	if err != nil {
		e := errs.From(err)
		status = errs.Status(e.Code)
		if v.shows == nil {
			v.shows = &view{name: "error", title: "Request failed", data: e}
		}
	}
	f, _ := v.frame() // show the result even if the frame is incomplete
	f.fill(v, *v.shows)
	render(w, status, f)
}

// cookieIndex holds the log index of the user's last change, so that the next page includes the change on any node.
const cookieIndex = "kontiki-index"

// keepIndex stores the log index of the last change in a cookie.
func keepIndex(w http.ResponseWriter, r *http.Request, a *apiClient) {
	if a.index != "" {
		setCookie(w, r, cookieIndex, a.index, 30)
	}
}

// seen returns the minimum log index that a response must reflect, or "" for any. It is the index of the user's last
// change or of the event that triggered the request.
func seen(r *http.Request) string {
	var most uint64
	if c, err := r.Cookie(cookieIndex); err == nil {
		most, _ = strconv.ParseUint(c.Value, 10, 64) // 0 if invalid
	}
	if heard, err := strconv.ParseUint(r.Header.Get(api.HeaderMinIndex), 10, 64); err == nil {
		most = max(most, heard)
	}
	if most == 0 {
		return ""
	}
	return strconv.FormatUint(most, 10)
}

// Lacks returns the role that a route requires if the user does not have it, otherwise "".
func (f *frame) Lacks(route, project string) string { return string(f.Me.Lacks(route, project)) }

// Deploys reports whether the user may deploy to any project.
func (f *frame) Deploys() bool {
	const route = "POST /api/projects/:project/deployments"
	for project := range f.Me.Projects {
		if f.Lacks(route, project) == "" {
			return true
		}
	}
	return f.Lacks(route, "") == ""
}
