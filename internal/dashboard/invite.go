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
	form := inviteForm{}
	who, err := s.openForm(w, r)
	if err == nil {
		form.Name, form.Key = who.Name, strings.TrimSpace(r.PostFormValue("key"))
		err = s.newPassword(w, r, api.PasswordSet{Name: form.Name, Key: form.Key})
	}
	if err != nil {
		form.Problem = errs.From(err)
		showInvite(w, r, errs.Status(form.Problem.Code), form)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// newPassword checks the confirmation and sets the password. Setting a password ends all of the user's sessions, so
// newPassword also starts a new session.
func (s *server) newPassword(w http.ResponseWriter, r *http.Request, set api.PasswordSet) error {
	if set.Password = r.PostFormValue("password"); set.Password != r.PostFormValue("again") {
		return errs.New(errs.Invalid, "the passwords do not match").WithField("again").WithHint("enter the same password in both fields")
	}
	if err := (&apiClient{handler: s.api, incoming: r}).send(http.MethodPost, "/api/password", nil, set, nil); err != nil {
		return err
	}
	return s.signInAs(w, r, set.Name, set.Password)
}
