package dashboard

import (
	"encoding/base64"
	"net"
	"net/http"
	"strings"
)

// replaceToken stores a new session secret in the cookie and ends the previous session.
func (s *server) replaceToken(w http.ResponseWriter, r *http.Request, token string) {
	if before := tokenOf(r); before != "" {
		_ = s.endSession(r, before) // the session may have ended already
	}
	setToken(w, r, encodeToken(token), 0)
}

func encodeToken(token string) string { return base64.RawURLEncoding.EncodeToString([]byte(token)) }

func clearToken(w http.ResponseWriter, r *http.Request) { setToken(w, r, "", -1) }

// hostCookie adds the __Host- prefix, which binds a cookie to this exact host. Otherwise a project's pages could set it
// for the whole base domain.
func hostCookie(r *http.Request, name string) string {
	if isHTTPS(r) {
		return "__Host-" + name
	}
	return name
}

func tokenCookie(r *http.Request) string { return hostCookie(r, "kontiki-token") }

func setToken(w http.ResponseWriter, r *http.Request, value string, age int) {
	setCookie(w, r, tokenCookie(r), value, age)
}

func setCookie(w http.ResponseWriter, r *http.Request, name, value string, age int) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: "/", MaxAge: age, HttpOnly: true, Secure: isHTTPS(r), SameSite: http.SameSiteStrictMode})
}

// isHTTPS reports whether the browser uses HTTPS. It assumes HTTPS for every request to a non-local host, because a
// load balancer may have terminated TLS.
func isHTTPS(r *http.Request) bool {
	host := hostOf(r)
	ip := net.ParseIP(host)
	return r.TLS != nil || host != "localhost" && !strings.HasSuffix(host, ".localhost") && !(ip != nil && ip.IsLoopback())
}

// hostOf returns the request's host without a port or trailing dot.
func hostOf(r *http.Request) string {
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
}

// tokenOf returns the secret of the user's session, or "".
func tokenOf(r *http.Request) string {
	c, err := r.Cookie(tokenCookie(r))
	if err != nil {
		return ""
	}
	token, err := base64.RawURLEncoding.DecodeString(c.Value)
	if err != nil {
		return ""
	}
	return string(token)
}
