package rules

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
)

// access holds the access rules of a deployment.
type access struct {
	users    map[string]string // password hashes by username
	nobody   string            // dummy hash for unknown users, so that checking them takes equally long
	networks []netip.Prefix
}

func newAccess(a fsm.Access) access {
	out := access{users: a.Users}
	for _, name := range slices.Sorted(maps.Keys(a.Users)) {
		out.nobody = a.Users[name]
	}
	for _, n := range a.Networks {
		if p, err := netip.ParsePrefix(n); err == nil {
			out.networks = append(out.networks, p.Masked())
		} else if addr, err := netip.ParseAddr(n); err == nil {
			out.networks = append(out.networks, netip.PrefixFrom(addr, addr.BitLen()))
		}
	}
	return out
}

// contains reports whether the client is on an allowed network.
func (a access) contains(client netip.Addr) bool {
	client = client.Unmap().WithZone("")
	return slices.ContainsFunc(a.networks, func(n netip.Prefix) bool { return n.Contains(client) })
}

// excludes reports whether the client is rejected regardless of its password.
func (a access) excludes(client netip.Addr) bool { return len(a.users) == 0 && !a.contains(client) }

// admitsAll reports whether every set of access rules allows the request. If not, it writes the error response. An
// accepted password is removed from the request.
func admitsAll(all []access, w http.ResponseWriter, req *http.Request, host string, client netip.Addr) bool {
	used := false
	for _, a := range all {
		admitted, byPassword := a.admits(w, req, host, client)
		if !admitted {
			return false
		}
		used = used || byPassword
	}
	if used {
		req.Header.Del("Authorization")
	}
	return true
}

// admits reports whether the request may proceed. If not, it writes the error response.
func (a access) admits(w http.ResponseWriter, req *http.Request, host string, client netip.Addr) (admitted, byPassword bool) {
	client = client.Unmap().WithZone("")
	inside := a.contains(client)
	name, password, given := req.BasicAuth()
	hash, known := a.users[name]
	if given && len(a.users) > 0 && (known || !inside) { // on an allowed network, credentials with an unknown username may be meant for the application
		if !known {
			hash = a.nobody
		}
		right, err := passwords.check(req.Context(), client, name, hash, password)
		switch {
		case err != nil:
			refuse(w, req, busy(err))
			return false, false
		case right && known:
			return true, true
		}
	}
	switch {
	case inside:
		return true, false
	case len(a.users) == 0:
		refuse(w, req, errs.New(errs.Forbidden, "access from your IP address, %s, is not allowed", client).WithHint("connect from an allowed network"))
	default:
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Basic realm=%q, charset="UTF-8"`, host))
		refuse(w, req, errs.New(errs.Unauthorized, "this site requires a username and password").WithHint("check your credentials and try again"))
	}
	return false, false
}

func busy(err error) *errs.Error {
	e := errs.New(errs.TooMany, "too many sign-in attempts").WithHint("try again in a moment")
	if !errors.Is(err, errOverloaded) {
		e.Message = "the password check timed out"
	}
	return e
}
