package oidc_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/auth/oidc"
	"kontiki/internal/auth/oidc/oidctest"
	"kontiki/internal/base/testtier"
)

var request = oidc.Request{State: "state", Nonce: "nonce", Verifier: strings.Repeat("v", 43)}

func configOf(p *oidctest.Provider) fsm.SSOProvider {
	return fsm.SSOProvider{Issuer: p.Issuer, ClientID: p.ClientID, RedirectURL: "https://kontiki.example.org" + fsm.SSOCallbackPath, GroupsClaim: "groups", CA: p.CA, AllowPrivate: true}
}

// codeFor signs a user in at the provider and returns the authorization code.
func codeFor(t *testing.T, c *oidc.Client, p *oidctest.Provider, u oidctest.User) string {
	t.Helper()
	address, err := c.AuthURL(t.Context(), configOf(p), request)
	if err != nil {
		t.Fatal(err)
	}
	return p.Authorize(t, address, u).Query().Get("code")
}

func wantError(t *testing.T, err error, code errs.Code, text string) {
	t.Helper()
	if errs.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %s %v, want %s with %q", errs.CodeOf(err), err, code, text)
	}
}

func TestACodeNeedsItsVerifierAndTheClientSecret(t *testing.T) {
	testtier.Slow(t)
	p, c, vera := oidctest.Start(t), &oidc.Client{}, oidctest.Member("vera", "ops", "dev")
	code := codeFor(t, c, p, vera)
	_, err := c.Exchange(t.Context(), configOf(p), "expired-secret", request, code)
	if wantError(t, err, errs.Unauthorized, "client ID or secret"); strings.Contains(err.Error(), "expired-secret") { // the provider repeats it
		t.Errorf("the error contains the client secret: %v", err)
	}
	id, err := new(oidc.Client).Exchange(t.Context(), configOf(p), p.ClientSecret, request, code)
	if err != nil || id.Subject != vera.Subject || id.Name != "vera" || !slices.Equal(id.Groups, []string{"dev", "ops"}) {
		t.Errorf("got %+v, %v", id, err)
	}
	_, err = c.Exchange(t.Context(), configOf(p), p.ClientSecret, request, code)
	wantError(t, err, errs.Unauthorized, "invalid_grant")
	other := request
	other.Verifier = strings.Repeat("w", 43)
	_, err = c.Exchange(t.Context(), configOf(p), p.ClientSecret, other, codeFor(t, c, p, vera))
	wantError(t, err, errs.Unauthorized, "invalid_grant")
	p.Down.Store(true)
	_, err = c.Exchange(t.Context(), configOf(p), p.ClientSecret, request, code)
	wantError(t, err, errs.Unavailable, "503")
}

func TestIDTokensAreVerified(t *testing.T) {
	testtier.Slow(t)
	p, c := oidctest.Start(t), &oidc.Client{}
	for _, test := range []struct {
		claim   string
		value   func() any
		problem string // "" if the token is valid
	}{
		{"nonce", func() any { return "other" }, "nonce"},
		{"aud", func() any { return "other" }, "audience"},
		{"aud", func() any { return []string{p.ClientID, "other"} }, "another client"},
		{"iss", func() any { return p.Issuer + "/" }, "different provider"},
		{"sub", func() any { return "" }, "no subject"},
		{"exp", func() any { return time.Now().Add(-time.Hour).Unix() }, "expired"},
		{"nbf", func() any { return time.Now().Add(time.Hour).Unix() }, "not before"},
		{"exp", func() any { return time.Now().Unix() - 1 }, ""},
		{"nbf", func() any { return time.Now().Add(2 * time.Minute).Unix() }, ""},
	} {
		u := oidctest.Member("vera", "ops")
		u.IDToken["azp"], u.IDToken[test.claim] = "other", test.value()
		if _, err := c.Exchange(t.Context(), configOf(p), p.ClientSecret, request, codeFor(t, c, p, u)); test.problem != "" {
			wantError(t, err, errs.Unauthorized, test.problem)
		} else if err != nil {
			t.Errorf("clock skew in %s: %v", test.claim, err)
		}
	}
}

func TestGroupsMayComeFromUserInfo(t *testing.T) {
	p, c := oidctest.Start(t), &oidc.Client{}
	u := oidctest.User{Subject: "1", UserInfo: oidctest.Claims{"email": "vera@example.org", "groups": "ops"}}
	id, err := c.Exchange(t.Context(), configOf(p), p.ClientSecret, request, codeFor(t, c, p, u))
	if err != nil || id.Name != "vera@example.org" || !slices.Equal(id.Groups, []string{"ops"}) {
		t.Errorf("got %+v, %v", id, err)
	}
	u.UserInfo["sub"] = "2"
	_, err = c.Exchange(t.Context(), configOf(p), p.ClientSecret, request, codeFor(t, c, p, u))
	wantError(t, err, errs.Unauthorized, "different user")
}

func TestConnectionsToTheProviderAreGuarded(t *testing.T) {
	p := oidctest.Start(t)
	check := func(change func(*fsm.SSOProvider)) (string, error) {
		config := configOf(p)
		change(&config)
		return oidc.Check(t.Context(), config)
	}
	if issuer, err := check(func(c *fsm.SSOProvider) { c.Issuer += "/" }); err != nil || issuer != p.Issuer {
		t.Errorf("with a trailing slash: %q, %v", issuer, err)
	}
	_, err := check(func(c *fsm.SSOProvider) { c.AllowPrivate = false })
	wantError(t, err, errs.Policy, "--allow-private")
	_, err = check(func(c *fsm.SSOProvider) { c.CA = "" })
	wantError(t, err, errs.Unavailable, "--provider-ca")
	_, err = check(func(c *fsm.SSOProvider) { c.CA = "not PEM" })
	wantError(t, err, errs.Invalid, "PEM")
	_, err = check(func(c *fsm.SSOProvider) { c.CA += "-----BEGIN EC PRIVATE KEY-----" })
	wantError(t, err, errs.Invalid, "private key")
}

const endpoints = `"authorization_endpoint": "%[1]s/auth", "token_endpoint": "%[1]s/token", "jwks_uri": "%[1]s/keys"`

// serve starts a provider that has only metadata, in which %[1]s is its URL.
func serve(t *testing.T, status int, metadata string) fsm.SSOProvider {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
			return
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, metadata, "http://"+r.Host)
	}))
	t.Cleanup(s.Close)
	return fsm.SSOProvider{Issuer: s.URL, ClientID: "kontiki", AllowPrivate: true}
}

func TestMetadataIsValidated(t *testing.T) {
	for metadata, problem := range map[string]string{
		`{"issuer": "%[1]s/{tenantid}", ` + endpoints + `}`:                                      "{tenantid}",
		`{"issuer": "%[1]s", ` + endpoints + `, "authorization_endpoint": "javascript:alert()"}`: "not an https URL",
		`{"issuer": "%[1]s"}`: "not an https URL",
		`<html>%[1]s`:         "discovery failed",
		`{"issuer": "%[1]s", "x": "` + strings.Repeat("x", 1<<20) + `"}`: "too large",
	} {
		_, err := oidc.Check(t.Context(), serve(t, http.StatusOK, metadata))
		wantError(t, err, errs.Unavailable, problem)
	}
	_, err := oidc.Check(t.Context(), serve(t, http.StatusNotFound, "internal page at %[1]s"))
	if wantError(t, err, errs.Unavailable, "404"); strings.Contains(err.Error(), "internal page") {
		t.Errorf("the error contains the response: %v", err)
	}

	config, c := serve(t, http.StatusOK, `{"issuer": "%[1]s/", `+endpoints+`}`), &oidc.Client{}
	if config.Issuer, err = oidc.Check(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	for want, scopes := range map[string][]string{"openid profile email": nil, "openid roles": {"roles"}} {
		config.Scopes = scopes
		address, err := c.AuthURL(t.Context(), config, request)
		if u, _ := url.Parse(address); err != nil || u.Query().Get("scope") != want || u.Query().Get("code_challenge_method") != "S256" {
			t.Errorf("got %s, %v, want the scopes %q", address, err, want)
		}
	}
	_, err = c.Exchange(t.Context(), config, "secret", request, "code")
	wantError(t, err, errs.Unavailable, "unexpected redirect")
}

func TestOnlyClientAuthenticationIsRetried(t *testing.T) {
	for _, test := range []struct {
		offered     string
		post, basic string // the error for each method; "" for success
		requests    int32
		want        string
	}{
		{`"client_secret_post"`, "invalid_client", "", 2, "ID token"},
		{`"client_secret_post"`, "invalid_client", "invalid_grant", 2, "invalid_client"},
		{`"client_secret_post"`, "invalid_request", "", 1, "invalid_request"},
		{`"client_secret_post", "client_secret_basic"`, "invalid_grant", "", 1, "ID token"},
		{`"client_secret_post", "client_secret_basic"`, "", "invalid_client", 2, "ID token"},
		{`"client_secret_post", "client_secret_basic"`, "invalid_client", "invalid_request", 2, "invalid_client"},
		{``, "invalid_grant", "", 1, "ID token"},
	} {
		var requests atomic.Int32
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.Method == http.MethodGet {
				fmt.Fprintf(w, `{"issuer": "%[1]s", "token_endpoint_auth_methods_supported": [%[2]s], `+endpoints+`}`, "http://"+r.Host, test.offered)
				return
			}
			requests.Add(1)
			failure := test.post
			if _, _, basic := r.BasicAuth(); basic {
				failure = test.basic
			}
			fmt.Fprintf(w, `{"access_token": "a", "error": %q}`, failure)
		}))
		_, err := new(oidc.Client).Exchange(t.Context(), fsm.SSOProvider{Issuer: s.URL, ClientID: "kontiki", AllowPrivate: true}, "secret", request, "code")
		s.Close()
		if wantError(t, err, errs.Unauthorized, test.want); requests.Load() != test.requests {
			t.Errorf("%+v: %d requests", test, requests.Load())
		}
	}
}
