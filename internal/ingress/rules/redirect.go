package rules

import (
	"cmp"
	"net"
	"net/http"
	"strings"

	"kontiki/fsm"
)

// redirect leads requests elsewhere.
type redirect struct {
	from   pattern
	to     string
	status int
	// keeps is set when the target names a host only: the path is the request's then.
	keeps bool
}

func newRedirect(r fsm.Redirect) redirect {
	host, path, below := strings.Cut(r.From, "/")
	out := redirect{from: pattern{host: strings.ToLower(host)}, to: r.To, status: cmp.Or(r.Status, http.StatusPermanentRedirect)}
	if below {
		out.from, _ = newPattern(host, "/"+path, false) // one * at most, as the state has checked
	} else {
		_, target, _ := strings.Cut(r.To, "://")
		_, path, _ = strings.Cut(target, "/")
		out.keeps = target != "" && path == "" && !strings.ContainsAny(target, "?#")
	}
	return out
}

// everything reports whether all requests to a host are redirected.
func (r redirect) everything() bool {
	return r.from.host != "" && (len(r.from.parts) == 0 || len(r.from.parts) == 2 && r.from.parts[0].text == "/" && r.from.parts[1].deep)
}

// location gives where a request is led that the pattern matches, false when that is where it is already: its query makes no
// difference, because the rule would match again.
func (r redirect) location(req *http.Request, host, path string, found []variable) (string, bool) {
	target, fragment, _ := strings.Cut(r.to, "#")
	target, query, _ := strings.Cut(target, "?")
	scheme, rest, absolute := strings.Cut(target, "://")
	at, base := host, ""
	if absolute {
		name, below, _ := strings.Cut(rest, "/")
		at, base, target = bareHost(name), scheme+"://"+name, "/"+below
	}
	wanted := target
	if target = canonical(fill(target, found, asItIs)); r.keeps {
		target = req.URL.EscapedPath()
	}
	if !absolute {
		target = "/" + strings.TrimLeft(target, "/") // two would begin another host's address
	}
	if at == host && (canonical(target) == path || r.endless(host, path, wanted, target)) {
		return "", false
	}
	out := base + target
	if all := joined(fill(query, found, forQuery), req.URL.RawQuery); all != "" {
		out += "?" + all
	}
	if fragment != "" {
		out += "#" + fill(fragment, found, asItIs)
	}
	return out, true
}

// endless reports whether a path is one that the rule itself leads to, and from which it would lead on for ever: with /* to /en/:splat
// that is /en/a.
func (r redirect) endless(host, path, wanted, target string) bool {
	if _, again := r.from.match(host, target); !again || len(target) <= len(path) {
		return false
	}
	led, ok := newPattern("", wanted, true)
	for i, x := range led.parts {
		led.parts[i].deep = x.name == splat
	}
	_, is := match(led.parts, path)
	if !is && target != path+"/" {
		_, is = match(led.parts, path+"/")
	}
	return ok && is
}

func joined(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "&" + b
}

// bareHost gives a host in small letters, without its port.
func bareHost(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// lead redirects. Browsers ask again each time: the next version may lead elsewhere.
func lead(w http.ResponseWriter, status int, to string) {
	h := w.Header()
	h.Set("Location", to)
	h.Set("Cache-Control", "no-cache")
	h.Set("Content-Length", "0")
	w.WriteHeader(status)
}
