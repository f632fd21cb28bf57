package dashboard

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
)

// maxActionSize is the maximum size of a form in bytes. Deployment files are streamed by upload instead.
const maxActionSize = 1 << 20

// handleForm registers a form handler that calls the API as the user and then redirects to another page. Forms include
// the "once" template, which makes resubmitting safe. With JavaScript, an error is shown next to the form; otherwise it
// is shown on a separate page.
func (s *server) handleForm(pattern string, do func(*request) (next string, err error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxActionSize)
		s.serveForm(w, r, func(v *request) (string, error) {
			if err := parseForm(r); err != nil {
				return "", errs.New(errs.Invalid, "cannot parse the form: %w", err)
			}
			v.api.idempotencyKey = idempotencyKeyOf(r.PostForm)
			return do(v)
		})
	})
}

// parseForm fills r.PostForm. The value of a file field is the file's content.
func parseForm(r *http.Request) error {
	if err := r.ParseForm(); err != nil {
		return err
	}
	parts, err := r.MultipartReader()
	if errors.Is(err, http.ErrNotMultipart) {
		return nil
	} else if err != nil {
		return err
	}
	for {
		part, err := parts.NextPart()
		if err == io.EOF { // a wrapped EOF is a truncated form
			return nil
		} else if err != nil {
			return err
		}
		value, err := io.ReadAll(part)
		if err != nil {
			return err
		}
		r.PostForm.Add(part.FormName(), string(value))
	}
}

// idempotencyKeyOf returns the idempotency key of a form. The key changes when the form's content does.
func idempotencyKeyOf(form url.Values) string {
	if form.Get("once") == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(form.Encode()))
	return hex.EncodeToString(sum[:])
}

// upload registers a handler that streams the request body itself, without an overall timeout.
func (s *server) upload(pattern string, do func(*request) (next string, err error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		body := &uploadBody{ReadCloser: r.Body, conn: http.NewResponseController(w)}
		r.Body = body
		s.serveForm(w, r, func(v *request) (string, error) {
			next, err := do(v)
			body.drain()
			return next, err
		})
	})
}

func (s *server) serveForm(w http.ResponseWriter, r *http.Request, do func(*request) (string, error)) {
	token := tokenOf(r)
	if token == "" {
		redirectToSignIn(w, r)
		return
	}
	v := s.newRequest(r, token)
	next, err := "", s.checkOrigin(r)
	if err == nil {
		next, err = do(v)
	}
	if err != nil || v.result != nil {
		respondToForm(w, v, err)
		return
	}
	saveIndex(w, r, v.api)
	http.Redirect(w, r, localPath(next), http.StatusSeeOther)
}

// checkOrigin rejects cross-origin form submissions.
func (s *server) checkOrigin(r *http.Request) error {
	if s.origin.Check(r) != nil {
		return errs.New(errs.Forbidden, "cross-origin form submissions are not allowed")
	}
	return nil
}

// respondToForm renders the result of a form or its error, with as much of the page layout as is available.
func respondToForm(w http.ResponseWriter, v *request, err error) {
	status := http.StatusOK
	if err != nil {
		e := errs.From(err)
		status = errs.Status(e.Code)
		if v.result == nil {
			v.result = &view{name: "error", title: "Request failed", data: e}
		}
	}
	f, _ := v.loadLayout() // show the result even if the layout is incomplete
	f.fill(v, *v.result)
	render(w, status, f)
}

// cookieIndex is the cookie that holds the log index of the user's last change. The next page waits for that index, so
// it shows the change no matter which node serves it.
const cookieIndex = "kontiki-index"

// saveIndex stores the log index of the last change in a cookie.
func saveIndex(w http.ResponseWriter, r *http.Request, a *apiClient) {
	if a.index != "" {
		setCookie(w, r, cookieIndex, a.index, 30)
	}
}

// minIndex returns the minimum log index that a response must reflect, or "" for any. It is the index of the user's last
// change or of the event that triggered the request.
func minIndex(r *http.Request) string {
	var highest uint64
	if c, err := r.Cookie(cookieIndex); err == nil {
		highest, _ = strconv.ParseUint(c.Value, 10, 64) // 0 if invalid
	}
	if index, err := strconv.ParseUint(r.Header.Get(api.HeaderMinIndex), 10, 64); err == nil {
		highest = max(highest, index)
	}
	if highest == 0 {
		return ""
	}
	return strconv.FormatUint(highest, 10)
}

// Lacks returns "" if the user has the role that a route requires. Otherwise it returns the required role.
func (f *layout) Lacks(route, project string) string { return string(f.Me.Lacks(route, project)) }

// CanDeploy reports whether the user may deploy to any project.
func (f *layout) CanDeploy() bool {
	const route = "POST /api/projects/:project/deployments"
	for project := range f.Me.Projects {
		if f.Lacks(route, project) == "" {
			return true
		}
	}
	return f.Lacks(route, "") == ""
}

// parseNumber parses a number that the dashboard put in a form or in its path.
func parseNumber(field, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, errs.New(errs.Invalid, "the form is incomplete: the %q field is missing or is not a number", field).WithField(field).WithHint("reload the page")
	}
	return n, nil
}

// checkConfirmed returns an error unless the user typed the project's name to confirm an action. The client confirms
// such requests by itself, so the API does not check this.
func (v *request) checkConfirmed(action string) error {
	if v.PostForm.Get("confirm") != v.project() {
		return errs.New(errs.Invalid, "%s requires confirmation", action).WithField("confirm").WithHint("enter %s to confirm", errs.Clip(v.project()))
	}
	return nil
}
