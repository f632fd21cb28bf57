package rules

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// BypassName is the name of the cookie that bypasses maintenance mode, and of the query parameter that sets it:
// https://<host>/?kontiki-pass=<pass>.
const BypassName = "kontiki-pass"

// defaultRetryAfter is the default Retry-After during maintenance.
const defaultRetryAfter = 5 * time.Minute

// Closed serves the maintenance page unless the request has the bypass token. It reports whether it has responded.
func Closed(w http.ResponseWriter, req *http.Request, m *fsm.Maintenance) bool {
	if m == nil {
		return false
	}
	query := req.URL.Query()
	if pass := query.Get(BypassName); pass != "" && opens(m, pass) && (req.Method == http.MethodGet || req.Method == http.MethodHead) {
		http.SetCookie(w, &http.Cookie{Name: BypassName, Value: pass, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode,
			Secure: req.TLS != nil || strings.EqualFold(req.Header.Get("X-Forwarded-Proto"), "https")})
		w.Header().Set("Referrer-Policy", "no-referrer") // the URL contains the bypass token
		lead(w, http.StatusSeeOther, WithoutParameter(req, BypassName))
		return true
	}
	for _, c := range req.CookiesNamed(BypassName) {
		if opens(m, c.Value) {
			return false
		}
	}
	wait := m.RetryAfter.Std()
	wait = cmp.Or(wait, defaultRetryAfter)
	e := errs.New(errs.Unavailable, "this site is under maintenance").WithHint("try again later")
	text := m.Page
	if len(text) == 0 {
		text = fmt.Appendf(nil, page, "Under maintenance", Sentence(e.Message), "Please try again later.")
	}
	w.Header().Set("Retry-After", seconds(wait))
	writeError(w, req, e, text)
	return true
}

func opens(m *fsm.Maintenance, pass string) bool {
	sum := sha256.Sum256([]byte(pass))
	return subtle.ConstantTimeCompare(sum[:], m.Pass) == 1
}

// WithoutParameter returns the request's path and query without one parameter. The rest of the query is unchanged.
func WithoutParameter(req *http.Request, parameter string) string {
	var kept []string
	for part := range strings.SplitSeq(req.URL.RawQuery, "&") {
		if name, _, _ := strings.Cut(part, "="); part != "" && name != parameter {
			kept = append(kept, part)
		}
	}
	to := "/" + strings.TrimLeft(req.URL.EscapedPath(), "/") // "//" would start a URL on another host
	if len(kept) > 0 {
		to += "?" + strings.Join(kept, "&")
	}
	return to
}
