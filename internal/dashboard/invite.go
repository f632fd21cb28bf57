package dashboard

import (
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/auth"
)

// inviteForm is the page of a one-time link. The name and key are in the URL fragment, which only the browser sees.
type inviteForm struct {
	Name, Key         string
	MinPasswordLength int
	NeedsCode         bool // the user has two-factor authentication
	Problem           *errs.Error
}

func showInvite(w http.ResponseWriter, r *http.Request, status int, form inviteForm) {
	form.MinPasswordLength = auth.MinLength
	render(w, status, &layout{Theme: theme(r), Name: "invite", Title: "Choose a password", Data: form})
}

func (s *server) passwordPage(w http.ResponseWriter, r *http.Request) {
	showInvite(w, r, http.StatusOK, inviteForm{})
}

// setPassword sets a password using the key of a one-time link, and signs the user in.
func (s *server) setPassword(w http.ResponseWriter, r *http.Request) {
	form, next := inviteForm{}, ""
	who, err := s.openForm(w, r)
	if err == nil {
		form.Name, form.Key = who.Name, strings.TrimSpace(r.PostFormValue("key"))
		next, err = s.newPassword(w, r, api.PasswordSet{Name: form.Name, Key: form.Key}, "/")
	}
	if err != nil {
		form.Problem = errs.From(err)
		form.NeedsCode = form.Problem.Code == errs.TOTPRequired || r.PostForm.Has("code")
		showInvite(w, r, errs.Status(form.Problem.Code), form)
		return
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
}

// newPassword checks the confirmation and sets the password. Setting a password ends all of the user's sessions, so
// newPassword also starts a new session, unless that requires another authentication code. It returns the page to go to.
func (s *server) newPassword(w http.ResponseWriter, r *http.Request, set api.PasswordSet, next string) (string, error) {
	set.Code = r.PostFormValue("code")
	if set.Password = r.PostFormValue("password"); set.Password != r.PostFormValue("again") {
		return "", errs.New(errs.Invalid, "the passwords do not match").WithField("again").WithHint("enter the same password in both fields")
	}
	if err := s.client(r, "").SetPassword(r.Context(), set); err != nil {
		return "", err
	}
	if set.Code != "" {
		clearToken(w, r)
		return "/sign-in?changed", nil
	}
	return next, s.signInAs(w, r, set.Name, set.Password)
}
