package dashboard

import (
	"net/http"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/base/input"
)

const (
	maxForm = 8 << 10 // maximum size of an unauthenticated form, in bytes
	// knownBrowserTTL is how many seconds a browser is remembered after a successful sign-in.
	knownBrowserTTL = 365 * 24 * 60 * 60
)

// signInForm is what the sign-in page shows.
type signInForm struct {
	Back            string // redirect target after sign-in
	Name            string
	Token           bool // whether Problem belongs to the token form rather than the password form
	PasswordChanged bool
	Problem         *errs.Error

	SSO        *ssoButton // nil unless single sign-on is enabled
	SSOProblem *errs.Error
	SignedIn   bool // single sign-on has succeeded, and the browser is about to open Back
}

func (s *server) signInPage(w http.ResponseWriter, r *http.Request) {
	back := localPath(r.URL.Query().Get("back"))
	showSignIn(w, r, http.StatusOK, signInForm{Back: back, SSO: s.ssoButton(r, back), PasswordChanged: r.URL.Query().Has("changed")})
}

func showSignIn(w http.ResponseWriter, r *http.Request, status int, form signInForm) {
	render(w, status, &layout{Theme: theme(r), gzip: acceptsGzip(r), Name: "sign-in", Title: "Sign in", Data: form})
}

// signIn signs a user in with a password or an API token.
func (s *server) signIn(w http.ResponseWriter, r *http.Request) {
	form, err := s.openForm(w, r)
	if err == nil && form.Token {
		err = s.signInWithToken(w, r, input.Trim(r.PostFormValue("token")))
	} else if err == nil {
		err = s.signInAs(w, r, form.Name, r.PostFormValue("password"))
	}
	if errs.CodeOf(err) == errs.TOTPRequired {
		askForCode(w, r, form, r.PostFormValue("password"))
		return
	}
	if err != nil {
		form.Problem, form.SSO = errs.From(err), s.ssoButton(r, form.Back)
		showSignIn(w, r, errs.Status(form.Problem.Code), form)
		return
	}
	http.Redirect(w, r, form.Back, http.StatusSeeOther)
}

// openForm parses an unauthenticated form, rejecting cross-origin submissions.
func (s *server) openForm(w http.ResponseWriter, r *http.Request) (signInForm, error) {
	if err := s.checkOrigin(r); err != nil {
		return signInForm{Back: "/"}, err
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	return signInForm{Back: localPath(r.PostFormValue("back")), Name: strings.TrimSpace(r.PostFormValue("name")), Token: r.PostFormValue("token") != ""}, nil
}

// signInAs starts a session and stores its secret in a cookie. It ends the browser's previous session.
func (s *server) signInAs(w http.ResponseWriter, r *http.Request, name, password string) error {
	a := s.client(r, "")
	in := api.SignIn{Name: name, Password: password, Code: r.PostFormValue("code")}
	if c, err := r.Cookie(hostCookie(r, "kontiki-browser")); err == nil {
		in.Browser = c.Value
	}
	session, err := a.SignIn(r.Context(), in)
	if err != nil {
		return err
	}
	s.replaceToken(w, r, session.Secret)
	setCookie(w, r, hostCookie(r, "kontiki-browser"), session.Browser, knownBrowserTTL)
	saveIndex(w, r, a)
	return nil
}

func (s *server) endSession(r *http.Request, secret string) error {
	return s.client(r, secret).EndSessions(r.Context(), api.ThisSession)
}

// signInWithToken exchanges an API token for a session. Only the session's secret is stored in the cookie.
func (s *server) signInWithToken(w http.ResponseWriter, r *http.Request, token string) error {
	session, err := s.client(r, token).SignInWithToken(r.Context())
	if err != nil {
		return err
	}
	s.replaceToken(w, r, session.Secret)
	return nil
}

// signOut ends the session on all nodes.
func (s *server) signOut(w http.ResponseWriter, r *http.Request) {
	if err := s.origin.Check(r); err != nil {
		http.Error(w, "cross-origin form submissions are not allowed", http.StatusForbidden)
		return
	}
	err := error(nil)
	if secret := tokenOf(r); secret != "" {
		err = s.endSession(r, secret)
	}
	clearToken(w, r)
	switch errs.CodeOf(err) {
	case "", errs.Conflict, errs.Unauthorized, errs.NotFound, errs.Forbidden: // there is no session to end
		http.Redirect(w, r, "/sign-in", http.StatusSeeOther)
		return
	}
	e := errs.From(err)
	showSignIn(w, r, errs.Status(e.Code), signInForm{Back: "/", Problem: errs.New(e.Code, "this browser is signed out, but the cluster could not end the session: %s", e.Message).
		WithHint("sign in again and revoke the old session on the Users page. Otherwise the session expires within seven days")})
}

func redirectToSignIn(w http.ResponseWriter, r *http.Request) {
	target := "/sign-in"
	if back := r.URL.RequestURI(); back != "/" {
		target += "?" + url.Values{"back": {back}}.Encode()
	}
	http.Redirect(w, r, target, http.StatusSeeOther)
}

// localPath returns path if it is on this site, otherwise "/".
func localPath(path string) string {
	u, err := url.Parse(path)
	if err != nil || u.Scheme != "" || u.Host != "" || !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || strings.ContainsAny(path, "\\\r\n\t") {
		return "/"
	}
	return path
}
