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

// maxAct is how many bytes a form has at most. What is uploaded is read as it comes, by upload.
const maxAct = 1 << 20

// act registers what a form does: it asks the API in the user's name, and then shows another page of this site. Forms have the template
// "once" in them, which makes it safe to send one twice. What is refused is shown beside the form, where there is script, or as a page.
func (s *site) act(pattern string, do func(*visit) (next string, err error)) {
	s.pages.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxAct)
		s.acted(w, r, func(v *visit) (string, error) {
			if err := r.ParseForm(); err != nil {
				return "", errs.New(errs.Invalid, "the form cannot be read: %w", err)
			}
			v.ask.once = onceFor(r.PostForm)
			return do(v)
		})
	})
}

// onceFor makes the key that a form is sent under: the same for the same content, and another one once somebody has corrected that.
func onceFor(form url.Values) string {
	if form.Get("once") == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(form.Encode()))
	return hex.EncodeToString(sum[:])
}

// upload registers an action that reads the request's body itself, however long that takes.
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
		answerForm(w, v, err)
		return
	}
	keepIndex(w, r, v.ask)
	http.Redirect(w, r, localPath(next), http.StatusSeeOther)
}

// ownForm refuses a form that a page of another site has sent.
func (s *site) ownForm(r *http.Request) error {
	if s.origin.Check(r) != nil {
		return errs.New(errs.Forbidden, "the form was sent by a page of another origin")
	}
	return nil
}

// answerForm shows what came of a form, or why it was refused, with as much around it as there is.
func answerForm(w http.ResponseWriter, v *visit, err error) {
	status := http.StatusOK
	if err != nil {
		e := errs.From(err)
		status = errs.Status(e.Code)
		if v.shows == nil {
			v.shows = &view{name: "error", title: "Not done", data: e}
		}
	}
	f, _ := v.frame() // what came of it is what is shown
	f.fill(v, *v.shows)
	render(w, status, f)
}

// cookieIndex is the log index of the user's last change: the next page has it, whichever node shows that.
const cookieIndex = "kontiki-index"

// keepIndex has the next page reflect what was changed, whichever node shows it.
func keepIndex(w http.ResponseWriter, r *http.Request, a *asker) {
	if a.index != "" {
		setCookie(w, r, cookieIndex, a.index, 30)
	}
}

// seen gives the index that an answer has to reflect at least, "" for any: that of the user's last change, or of the event that made the
// page ask.
func seen(r *http.Request) string {
	var most uint64
	if c, err := r.Cookie(cookieIndex); err == nil {
		most, _ = strconv.ParseUint(c.Value, 10, 64) // 0 for what is none
	}
	if heard, err := strconv.ParseUint(r.Header.Get(api.HeaderMinIndex), 10, 64); err == nil {
		most = max(most, heard)
	}
	if most == 0 {
		return ""
	}
	return strconv.FormatUint(most, 10)
}

// Lacks gives the role that an action takes and the user does not have, "" when there is nothing in the way.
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
