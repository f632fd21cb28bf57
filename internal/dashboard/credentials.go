package dashboard

import (
	"strings"
	"unicode"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// credentials is the page of credentials for external services.
func credentials(v *request) (view, error) {
	if lacks := v.layout.Lacks("GET /api/credentials", ""); lacks != "" {
		return view{}, errs.New(errs.Forbidden, "you need the %s role to view credentials", lacks).WithHint("ask an admin for access")
	}
	found, err := all(v.Context(), v.api.Credentials)
	if err != nil {
		return view{}, err
	}
	return view{name: "credentials", title: "Credentials", data: found}, nil
}

func storeCredential(v *request) (string, error) {
	in := api.CredentialSet{Kind: fsm.CredentialKind(v.PostForm.Get("kind")), Server: strings.TrimSpace(v.PostForm.Get("server")), Username: strings.TrimSpace(v.PostForm.Get("username")),
		Secret: strings.ReplaceAll(v.PostForm.Get("secret"), "\r\n", "\n"), KnownHosts: strings.ReplaceAll(v.PostForm.Get("known_hosts"), "\r\n", "\n"),
		Projects: strings.FieldsFunc(v.PostForm.Get("projects"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })}
	if in.Kind != fsm.CredentialSSH {
		in.Secret = strings.TrimRight(in.Secret, "\n")
	}
	name := strings.TrimSpace(v.PostForm.Get("name"))
	if name == "" {
		return "", errs.New(errs.Invalid, "a credential name is required").WithField("name").WithHint("enter a name, such as registry")
	}
	return "/settings/credentials", errOf(v.api.SetCredential(v.Context(), name, in))
}

func removeCredential(v *request) (string, error) {
	name := v.PostForm.Get("name")
	if name == "" {
		return "", errs.New(errs.Invalid, "no credential is selected").WithField("name").WithHint("select a credential")
	}
	return "/settings/credentials", v.api.DeleteCredential(v.Context(), name)
}
