package ingress

import (
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/ingress/rules"
)

// privateResponses keeps shared caches from serving a protected deployment to visitors without a link.
var privateResponses = rules.New(fsm.Edge{Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"Cache-Control": "private, no-cache"}}}})

// requireLink responds to a request for an old deployment, unless the request has the secret of one of its links. It reports
// whether it has responded. A browser moves the secret from the URL to a cookie.
func (g *Ingress) requireLink(w http.ResponseWriter, r *http.Request, d *fsm.Deployment, by sender) bool {
	now := fsm.Now()
	secret := r.URL.Query().Get(api.LinkParameter)
	if secret != "" && !d.Opens(secret, now) && g.cfg.ReadBarrier != nil && g.cfg.ReadBarrier(r.Context()) == nil {
		if current := g.cfg.States.State().Deployment(d.ID); current != nil { // the link may be newer than this node's state was
			d = current
		}
	}
	if secret == "" || !d.Opens(secret, now) {
		if slices.ContainsFunc(r.CookiesNamed(api.LinkParameter), func(c *http.Cookie) bool { return d.Opens(c.Value, now) }) {
			return false
		}
		refuse(w, r, errs.New(errs.Forbidden, "this address opens only through a link, which may have expired").WithHint("ask the site's owner for a new link"))
		return true
	}
	http.SetCookie(w, &http.Cookie{Name: api.LinkParameter, Value: secret, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: by.scheme == schemeHTTPS})
	if r.Method != http.MethodGet || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		return false
	}
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.Header().Set("Cache-Control", "no-store")
	http.Redirect(w, r, rules.WithoutParameter(r, api.LinkParameter), http.StatusSeeOther)
	return true
}
