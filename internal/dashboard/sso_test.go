package dashboard_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/auth/oidc/oidctest"
	"kontiki/internal/base/testtier"
)

// withSSO configures single sign-on in the dashboard, with hostile text where that is accepted.
func withSSO(t *testing.T) (browser, *oidctest.Provider) {
	t.Helper()
	c, admin := withUsers(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	admin.cookies["__Host-kontiki-token"] = c.signIn(t)
	p := oidctest.Start(t)
	provider := url.Values{"issuer": {p.Issuer}, "client_id": {p.ClientID}, "client_secret": {p.ClientSecret}, "ca": {p.CA}, "allow_private": {"on"}, "display_name": {"<img src=x>"}}
	admin.submit(t, "/sso", provider)
	provider.Del("client_secret")
	admin.submit(t, "/sso", provider)
	admin.submit(t, "/sso/map", url.Values{"group": {hostile}, "role": {"viewer", "deployer"}, "projects": {"", "shop"}})
	return admin, p
}

func (b browser) submit(t *testing.T, path string, form url.Values) {
	t.Helper()
	if res, body := b.send(t, path, form); res.StatusCode != http.StatusSeeOther {
		t.Fatalf("%s: status %d with\n%s", path, res.StatusCode, body)
	}
}

// startSSO clicks the sign-in button, and returns the provider's URL and the cookies of the response.
func (b browser) startSSO(t *testing.T, back string, pending ...*http.Cookie) (string, []*http.Cookie) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://kontiki.example.org/sso/start?"+url.Values{"back": {back}}.Encode(), nil)
	r.Header.Set("Accept", "text/html")
	for _, c := range pending {
		r.AddCookie(c)
	}
	res, _ := b.do(t, r)
	return res.Header.Get("Location"), res.Cookies()
}

func (b browser) finishSSO(t *testing.T, callback string, status int, cookies ...*http.Cookie) (*http.Response, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, callback, nil)
	r.Header.Set("Accept", "text/html")
	for _, c := range cookies {
		r.AddCookie(c)
	}
	res, body := b.do(t, r)
	check(t, "the callback", status, res, body)
	return res, shown(t, "the callback", body)
}

func TestSSOSignInsInSeveralTabs(t *testing.T) {
	testtier.Slow(t)
	b, p := withSSO(t)
	var cookies []*http.Cookie
	callbacks := map[string]string{}
	for back, want := range map[string]string{"/nodes?a=b": "/nodes?a=b", "//evil.example/": "/"} {
		address, set := b.startSSO(t, back, cookies...)
		if c := set[0]; len(set) != 1 || !c.HttpOnly || !c.Secure || c.SameSite != http.SameSiteLaxMode || !strings.HasPrefix(c.Name, "__Host-") {
			t.Fatalf("the cookies are %v", set)
		}
		cookies, callbacks[want] = append(cookies, set[0]), p.Authorize(t, address, oidctest.Member("vera", hostile)).String()
	}
	for want, callback := range callbacks {
		b.finishSSO(t, callback, http.StatusUnauthorized) // in another browser
		if res, _ := b.finishSSO(t, callback, http.StatusOK, cookies...); res.Header.Get("Refresh") != "0; url="+want {
			t.Errorf("the page continues with %q, want %s", res.Header.Get("Refresh"), want)
		}
	}
	if _, set := b.startSSO(t, "/", append(cookies, cookies...)...); len(set) != 2 || set[0].Name != cookies[0].Name || set[0].MaxAge >= 0 {
		t.Errorf("the oldest of many pending sign-ins is not dropped: %v", set)
	}
}

func TestSSOPagesEscapeTheProvidersText(t *testing.T) {
	testtier.Slow(t)
	admin, p := withSSO(t)
	for status, u := range map[int]oidctest.User{http.StatusForbidden: oidctest.Member(hostile, "<img src=x>"), http.StatusOK: {Subject: hostile, IDToken: oidctest.Claims{"email": "vera", "groups": hostile}}} {
		address, cookies := admin.startSSO(t, "/")
		callback := p.Authorize(t, address, u).String()
		if _, text := admin.finishSSO(t, callback+"&"+url.Values{"error": {"access_denied"}, "error_description": {hostile}}.Encode(), http.StatusForbidden, cookies...); !strings.Contains(text, "access_denied") {
			t.Errorf("the provider's error is missing from\n%s", text)
		}
		admin.finishSSO(t, callback, status, cookies...)
	}
	p.Down.Store(true)
	for path, want := range map[string]string{"/sign-in": "Sign in with <img src=x>", "/sso?group=" + url.QueryEscape(hostile): "Edit mapping", "/people": "SSO", "/people/vera": hostile, "/audit": "Sign in with single sign-on"} {
		res, body := admin.send(t, path, nil)
		check(t, path, http.StatusOK, res, body)
		if text := shown(t, path, body); !strings.Contains(text, want) || strings.Contains(text, p.ClientSecret) {
			t.Errorf("%s lacks %q or shows the client secret:\n%s", path, want, text)
		}
	}
	admin.submit(t, "/sso/unmap", url.Values{"group": {hostile}})
	admin.submit(t, "/sso/disable", url.Values{})
	for _, path := range []string{"/sso", "/people/vera", "/sign-in"} {
		res, body := admin.send(t, path, nil)
		if check(t, path, http.StatusOK, res, body); strings.Contains(body, "/sso/start") {
			t.Errorf("%s still offers single sign-on", path)
		}
	}
}

func TestOldSSOFormsRevertNothing(t *testing.T) {
	testtier.Slow(t)
	admin, p := withSSO(t)
	mapping := url.Values{"group": {"staff"}, "role": {"admin"}}
	admin.submit(t, "/sso/map", mapping)
	_, page := admin.send(t, "/sso?group=staff", nil)
	shown := regexp.MustCompile(`name="was" value="([^"]+)"`).FindAllStringSubmatch(page, -1)
	provider := url.Values{"was": {shown[0][1]}, "issuer": {p.Issuer}, "client_id": {p.ClientID}, "ca": {p.CA}, "allow_private": {"on"}}
	mapping["editing"], mapping["was"] = []string{"staff"}, []string{shown[1][1]}
	admin.submit(t, "/sso", provider)
	provider.Set("display_name", "an older name")
	admin.submit(t, "/sso/map", url.Values{"group": {"staff"}, "role": {"viewer"}, "editing": {"staff"}, "was": mapping["was"]})
	for path, form := range map[string]url.Values{"/sso": provider, "/sso/map": mapping} {
		if res, body := admin.send(t, path, form); res.StatusCode != http.StatusConflict {
			t.Errorf("%s: status %d with\n%s", path, res.StatusCode, body)
		}
	}
}
