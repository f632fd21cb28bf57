package dashboard

import (
	"strings"

	"kontiki/api"
	"kontiki/errs"
)

// loginPage asks the user to authorize the CLI. The CLI sends only the hash of a secret that it generated; the secret
// stays on its machine.
type loginPage struct {
	Code, Hash, Name string
	Done             bool
}

func confirmLogin(v *request) (view, error) {
	q := v.URL.Query()
	p := loginPage{Hash: strings.ToLower(q.Get("hash")), Name: q.Get("name"), Done: q.Has("done")}
	if p.Done {
		return view{name: "login", title: "Signed in", data: p}, nil
	}
	if p.Code = api.LoginCode(p.Hash); p.Code == "" {
		return view{}, errs.New(errs.Invalid, "invalid login URL").WithField("hash").WithHint("run kontiki login again and open the complete URL")
	}
	return view{name: "login", title: "Authorize the CLI", data: p}, nil
}

func allowLogin(v *request) (string, error) {
	in := api.TokenCreate{Name: v.PostFormValue("name"), Hash: v.PostFormValue("hash")}
	return "/login?done", errOf(v.api.CreateToken(v.Context(), in))
}
