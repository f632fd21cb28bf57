package rules

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"html"
	"net/http"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// PassName names the cookie, and the parameter of the link that sets it, with which operators use a project under maintenance:
// https://<host>/?kontiki-pass=<pass>.
const PassName = "kontiki-pass"

// usualBreak is what users are told when nobody has said how long maintenance takes.
const usualBreak = 5 * time.Minute

// Closed answers a request to a project under maintenance, unless whoever asks has the pass. It reports whether it has answered.
func Closed(w http.ResponseWriter, req *http.Request, m *fsm.Maintenance) bool {
	if m == nil {
		return false
	}
	query := req.URL.Query()
	if pass := query.Get(PassName); pass != "" && opens(m, pass) && (req.Method == http.MethodGet || req.Method == http.MethodHead) {
		http.SetCookie(w, &http.Cookie{Name: PassName, Value: pass, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode,
			Secure: req.TLS != nil || strings.EqualFold(req.Header.Get("X-Forwarded-Proto"), "https")})
		w.Header().Set("Referrer-Policy", "no-referrer") // the address has the pass
		lead(w, http.StatusSeeOther, withoutPass(req))
		return true
	}
	for _, c := range req.CookiesNamed(PassName) {
		if opens(m, c.Value) {
			return false
		}
	}
	wait := m.RetryAfter.Std()
	if wait == 0 {
		wait = usualBreak
	}
	e := errs.New(errs.Unavailable, "%s is under maintenance", bareHost(req.Host)).WithHint("try again later")
	text := m.Page
	if len(text) == 0 {
		text = fmt.Appendf(nil, page, "Under maintenance", html.EscapeString(e.Message)+".", "Please try again later.")
	}
	w.Header().Set("Retry-After", seconds(wait))
	answer(w, req, e, text)
	return true
}

func opens(m *fsm.Maintenance, pass string) bool {
	sum := sha256.Sum256([]byte(pass))
	return subtle.ConstantTimeCompare(sum[:], m.Pass) == 1
}

// withoutPass gives the address that was asked for, without the pass in it. The rest of the query stays as it was written.
func withoutPass(req *http.Request) string {
	var kept []string
	for part := range strings.SplitSeq(req.URL.RawQuery, "&") {
		if name, _, _ := strings.Cut(part, "="); part != "" && name != PassName {
			kept = append(kept, part)
		}
	}
	to := "/" + strings.TrimLeft(req.URL.EscapedPath(), "/") // two would begin another host's address
	if len(kept) > 0 {
		to += "?" + strings.Join(kept, "&")
	}
	return to
}
