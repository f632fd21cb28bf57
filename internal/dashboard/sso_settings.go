package dashboard

import (
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

const ssoSettingsPath = "/sso"

// ssoPages registers the pages and forms for single sign-on.
func (s *server) ssoPages() {
	s.pages.HandleFunc("GET "+ssoStartPath, s.startSSO)
	s.pages.HandleFunc("GET "+fsm.SSOCallbackPath, s.finishSSO)
	s.pages.HandleFunc("GET "+ssoSettingsPath, s.page(showSSO))
	s.handleForm("POST "+ssoSettingsPath, saveSSO)
	s.handleForm("POST /sso/map", mapGroup)
	s.handleForm("POST /sso/unmap", unmapGroup)
	s.handleForm("POST /sso/disable", disableSSO)
}

// ssoPage shows the single sign-on configuration.
type ssoPage struct {
	fsm.SSO
	Enabled, Saved bool
	Editing        string     // the group that the mapping form is prefilled with
	Grants         []grantRow // the rows of the mapping form
}

// ProviderFingerprint identifies the provider's settings.
func (p ssoPage) ProviderFingerprint() string { return providerFingerprint(p.SSOProvider) }

func providerFingerprint(p fsm.SSOProvider) string {
	if p.Issuer == "" { // the page has only suggestions
		return ""
	}
	return fingerprint(fmt.Sprint(p))
}

// MappingFingerprint identifies the roles that the mapping form shows.
func (p ssoPage) MappingFingerprint() string { return rolesOfGroup(p.SSO, p.Editing) }

func rolesOfGroup(sso fsm.SSO, name string) string {
	if i := slices.IndexFunc(sso.Groups, func(g fsm.SSOGroup) bool { return g.Name == name }); i >= 0 {
		return roleFlags(sso.Groups[i].Grants)
	}
	return ""
}

// currentSSO returns the configuration, which is empty if single sign-on is disabled.
func (v *request) currentSSO() (fsm.SSO, error) {
	sso, err := v.api.SSO(client.WithConsistentReads(v.Context()))
	if errs.CodeOf(err) == errs.NotFound {
		return fsm.SSO{}, nil
	}
	return sso, err
}

func showSSO(v *request) (view, error) {
	if lacks := v.layout.Lacks("GET /api/sso", ""); lacks != "" {
		return view{}, errs.New(errs.Forbidden, "you need the %s role to view the single sign-on settings", lacks).WithHint("ask an admin for access")
	}
	p := ssoPage{Saved: v.URL.Query().Has("saved"), Grants: []grantRow{{Role: string(fsm.Viewer)}, {}}}
	var err error
	p.SSO, err = v.api.SSO(v.Context())
	if p.Enabled = err == nil; errs.CodeOf(err) == errs.NotFound {
		if p.RedirectURL = "http://" + v.Host + fsm.SSOCallbackPath; isHTTPS(v.Request) {
			p.RedirectURL = "https://" + v.Host + fsm.SSOCallbackPath
		}
	} else if err != nil {
		return view{}, err
	}
	if i := slices.IndexFunc(p.Groups, func(g fsm.SSOGroup) bool { return g.Name == v.URL.Query().Get("group") }); i >= 0 {
		p.Editing, p.Grants = p.Groups[i].Name, append(grantRows(p.Groups[i].Grants), grantRow{})
	}
	return view{name: "sso", title: "Single sign-on", data: p}, nil
}

func saveSSO(v *request) (string, error) {
	field := func(name string) *string { return new(strings.ReplaceAll(v.PostFormValue(name), "\r\n", "\n")) }
	in := api.SSOSet{Issuer: field("issuer"), ClientID: field("client_id"), ClientSecret: v.PostFormValue("client_secret"), RedirectURL: field("redirect_url"),
		DisplayName: field("display_name"), Scopes: new(append([]string{}, input.List(v.PostFormValue("scopes"))...)), UsernameClaim: field("username_claim"),
		GroupsClaim: field("groups_claim"), SessionLifetime: new(fsm.Millis), CA: field("ca"), AllowPrivate: new(v.PostForm.Has("allow_private"))}
	if text := input.Trim(v.PostFormValue("session_lifetime")); text != "" {
		lifetime, err := input.Duration(text)
		if err != nil {
			return "", errs.From(err).WithField("session_lifetime")
		}
		*in.SessionLifetime = fsm.Millis(lifetime.Milliseconds())
	}
	now, err := v.currentSSO()
	if err == nil { // a field that was left empty gets a default, so it may not match when the form is submitted twice
		err = v.checkShown("the provider's settings", providerFingerprint(now.SSOProvider), providerFingerprint(fsm.SSOProvider{Issuer: *in.Issuer, ClientID: *in.ClientID,
			RedirectURL: *in.RedirectURL, DisplayName: *in.DisplayName, Scopes: *in.Scopes, UsernameClaim: *in.UsernameClaim, GroupsClaim: *in.GroupsClaim,
			SessionLifetime: *in.SessionLifetime, CA: *in.CA, AllowPrivate: *in.AllowPrivate}))
	}
	if err != nil {
		return "", err
	}
	return ssoSettingsPath + "?saved", errOf(v.api.SetSSO(v.Context(), in))
}

func mapGroup(v *request) (string, error) {
	grants := grantsOf(v.PostForm)
	if len(grants) == 0 {
		return "", errs.New(errs.Invalid, "a role is required").WithField("role").WithHint("select a role, or remove the mapping")
	}
	if name := input.Trim(v.PostFormValue("group")); name == v.PostFormValue("editing") {
		now, err := v.currentSSO()
		if err == nil {
			err = v.checkShown("the roles of the group", rolesOfGroup(now, name), roleFlags(grants))
		}
		if err != nil {
			return "", err
		}
	}
	return setGroup(v, grants)
}

func unmapGroup(v *request) (string, error) { return setGroup(v, []fsm.Grant{}) }

func setGroup(v *request, grants []fsm.Grant) (string, error) {
	in := api.SSOSet{Groups: []fsm.SSOGroup{{Name: input.Trim(v.PostFormValue("group")), Grants: grants}}}
	return ssoSettingsPath, errOf(v.api.SetSSO(v.Context(), in))
}

func disableSSO(v *request) (string, error) {
	return ssoSettingsPath, v.api.DisableSSO(v.Context())
}
