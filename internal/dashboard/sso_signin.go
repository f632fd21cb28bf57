package dashboard

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

const (
	ssoStartPath = "/sso/start"
	// Each pending sign-in has its own cookie, so that several tabs can sign in at once. These limits keep the request headers small.
	maxPendingSignIns = 4
	maxReturnPath     = 600
)

// ssoButton is the sign-in page's link to the provider.
type ssoButton struct{ Name, URL string }

// ssoButton returns nil unless single sign-on is enabled. The link points to the host of the redirect URL, whichever host
// shows the page, because the callback needs the cookie that the link sets.
func (s *server) ssoButton(r *http.Request, back string) *ssoButton {
	status, err := s.client(r, "").SSOStatus(r.Context())
	if err != nil || !status.Enabled {
		return nil
	}
	start := strings.TrimSuffix(status.RedirectURL, fsm.SSOCallbackPath) + ssoStartPath + "?" + url.Values{"back": {back}}.Encode()
	return &ssoButton{Name: cmp.Or(status.DisplayName, "single sign-on"), URL: start}
}

// startSSO redirects to the provider. It is reached by a link, because the Content Security Policy forbids a form to
// redirect to another site.
func (s *server) startSSO(w http.ResponseWriter, r *http.Request) {
	back := localPath(r.URL.Query().Get("back"))
	if len(back) > maxReturnPath {
		back = "/"
	}
	started, err := s.client(r, "").StartSSO(r.Context())
	if err != nil {
		s.showSSOError(w, r, back, err)
		return
	}
	var pending []string // browsers send the oldest cookie first
	for _, c := range r.Cookies() {
		if strings.HasPrefix(c.Name, ssoCookie(r, "")) {
			pending = append(pending, c.Name)
		}
	}
	for _, name := range pending[:max(len(pending)+1-maxPendingSignIns, 0)] {
		setSSOCookie(w, r, name, "", -1)
	}
	setSSOCookie(w, r, ssoCookie(r, started.State), started.Secret+"."+encodeToken(back), int(time.Until(started.ExpiresAt.Std()).Seconds()))
	http.Redirect(w, r, started.URL, http.StatusSeeOther)
}

// finishSSO handles the provider's callback.
func (s *server) finishSSO(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	cookie, err := r.Cookie(ssoCookie(r, q.Get("state")))
	if err != nil {
		s.showSSOError(w, r, "/", errs.New(errs.Unauthorized, "the sign-in request has expired, or was started in another browser").WithHint("sign in again"))
		return
	}
	secret, encoded, _ := strings.Cut(cookie.Value, ".")
	path, _ := base64.RawURLEncoding.DecodeString(encoded) // localPath rejects the result if this fails
	back := localPath(string(path))
	var session api.SignedIn
	a := s.client(r, "")
	if code := q.Get("error"); code != "" {
		err = errs.New(errs.Forbidden, "the provider returned an error: %s", errs.Line(code+" "+q.Get("error_description")))
	} else {
		session, err = a.SignInWithSSO(r.Context(), api.SSOCallback{Secret: secret, State: q.Get("state"), Code: q.Get("code")})
	}
	if err != nil {
		s.showSSOError(w, r, back, err)
		return
	}
	setSSOCookie(w, r, cookie.Name, "", -1)
	s.replaceToken(w, r, session.Secret)
	saveIndex(w, r, a)
	// A redirect would continue the provider's cross-site navigation, in which browsers omit the SameSite=Strict session cookie.
	w.Header().Set("Refresh", "0; url="+back)
	showSignIn(w, r, http.StatusOK, signInForm{Back: back, SignedIn: true})
}

// showSSOError shows the sign-in page, so that local users can continue with a password.
func (s *server) showSSOError(w http.ResponseWriter, r *http.Request, back string, err error) {
	e := errs.From(err)
	showSignIn(w, r, errs.Status(e.Code), signInForm{Back: back, SSO: s.ssoButton(r, back), SSOProblem: e})
}

// ssoCookie returns the name of the cookie for the pending sign-in with the given state.
func ssoCookie(r *http.Request, state string) string {
	return hostCookie(r, "kontiki-sso-"+state[:min(len(state), 16)])
}

// setSSOCookie sets a cookie that, unlike the others, is also sent when the browser arrives from the provider.
func setSSOCookie(w http.ResponseWriter, r *http.Request, name, value string, age int) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: "/", MaxAge: age, HttpOnly: true, Secure: isHTTPS(r), SameSite: http.SameSiteLaxMode})
}
