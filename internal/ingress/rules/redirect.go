package rules

import (
	"cmp"
	"net"
	"net/http"
	"strings"

	"kontiki/fsm"
)

// redirect is a compiled redirect rule.
type redirect struct {
	from   pattern
	to     string
	status int
	// keeps is set if the target URL has no path. The redirect then keeps the request's path.
	keeps bool
}

func newRedirect(r fsm.Redirect) redirect {
	host, path, below := strings.Cut(r.From, "/")
	out := redirect{to: r.To, status: cmp.Or(r.Status, http.StatusPermanentRedirect)}
	if below {
		path = "/" + path
	} else {
		_, target, _ := strings.Cut(r.To, "://")
		_, targetPath, _ := strings.Cut(target, "/")
		out.keeps = target != "" && targetPath == "" && !strings.ContainsAny(target, "?#")
	}
	out.from = committedPattern(host, path)
	return out
}

// committedPattern parses a path from a deployment's settings. Such a path may contain invalid variables, which are
// matched as literal text.
func committedPattern(host, path string) pattern {
	p, ok := newPattern(host, path, "")
	if !ok {
		p, _ = newPattern(host, strings.ReplaceAll(path, ":", "%3A"), "")
	}
	return p
}

// redirectsAll reports whether all requests to a host are redirected.
func (r redirect) redirectsAll() bool {
	return len(r.from.host) > 0 && (len(r.from.parts) == 0 || len(r.from.parts) == 2 && r.from.parts[0].text == "/" && r.from.parts[1].deep)
}

// location returns the redirect target for a matching request. It returns false if the request already has the target's
// host and path, because the redirect would loop. A different scheme or query does not count, because the rule would
// match again anyway.
func (r redirect) location(req *http.Request, a address, found []variable) (string, bool) {
	target, fragment, _ := strings.Cut(r.to, "#")
	target, query, _ := strings.Cut(target, "?")
	scheme, rest, _ := strings.Cut(target, "://")
	absolute := rest != "" && !strings.HasPrefix(target, "/")
	at, base := a.host, ""
	if absolute {
		name, below, _ := strings.Cut(rest, "/")
		at, base, target = bareHost(name), scheme+"://"+name, "/"+below
	}
	wanted := target
	if target = canonical(fill(target, found, verbatim)); r.keeps {
		target = req.URL.EscapedPath()
	}
	if !absolute {
		target = "/" + strings.TrimLeft(target, "/") // "//" would start a URL on another host
	}
	same := at == a.host && (canonical(target) == a.raw || r.wouldLoop(a.host, a.raw, wanted, target))
	out := base + target
	if all := joined(fill(query, found, forQuery), "&", req.URL.RawQuery); all != "" {
		out += "?" + all
	}
	if fragment != "" {
		out += "#" + fill(fragment, found, verbatim)
	}
	return out, !same
}

// wouldLoop reports whether path is already a target of the rule and would redirect forever, such as /en/a for a rule
// from /* to /en/:splat.
func (r redirect) wouldLoop(host, path, wanted, target string) bool {
	if _, again := r.from.match(host, target); !again || len(target) <= len(path) {
		return false
	}
	led, ok := newPattern("", wanted, wanted)
	for i, x := range led.parts {
		led.parts[i].deep = x.name == splat
	}
	_, is := match(led.parts, path)
	if !is && target != path+"/" {
		_, is = match(led.parts, path+"/")
	}
	return ok && is
}

func joined(a, separator, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + separator + b
}

// bareHost returns a host in lower case, without its port.
func bareHost(host string) string {
	if strings.Contains(host, ":") {
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// lead writes a redirect. It is not cached, because the next deployment may change it.
func lead(w http.ResponseWriter, status int, to string) {
	h := w.Header()
	h.Set("Location", to)
	h.Set("Cache-Control", "no-cache")
	h.Set("Content-Length", "0")
	w.WriteHeader(status)
}
