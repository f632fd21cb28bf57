package dashboard_test

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// A project that is served at a node's address could read the dashboard's cookies there.
func TestSignInAtANodeIsRefusedWhileAProjectHasItsAddress(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.NodeUpdate{ID: "n2", APIAddr: "node2.example.org:7400"})
	for _, domains := range [][]string{{"10.0.0.1", "127.0.0.1", "node2.example.org"}, {}} {
		c.Must(t, fsm.ProjectUpdate{Name: "shop", Domains: &domains})
		for _, host := range []string{"10.0.0.1:7400", "127.0.0.1:7400", "NODE2.example.org.:7400"} {
			if res, body := c.send(t, fsmtest.Secret, "/", "Host", host); (res.StatusCode == http.StatusSeeOther) != (len(domains) == 0) {
				t.Errorf("signing in at %s with domains %v: status %d\n%s", host, domains, res.StatusCode, body)
			}
		}
	}
}

// canOpen reports whether a request with the cookie is shown the dashboard.
func (c *cluster) canOpen(t *testing.T, cookie *http.Cookie) bool {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://kontiki.example.org/nodes", http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(cookie)
	res, _ := c.do(t, r)
	return res.StatusCode == http.StatusOK
}

func TestTheCookieOfATokenSignInEndsWithSignOut(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level7, fsm.Level8} {
		c := newCluster(t)
		c.Must(t, fsm.ClusterLevel{Level: level})
		cookie := c.signIn(t)
		old := &http.Cookie{Name: cookie.Name, Value: base64.RawURLEncoding.EncodeToString([]byte(fsmtest.Secret))}
		if cookie.Value == old.Value || !c.canOpen(t, cookie) {
			t.Errorf("level %d: the cookie %s is not a working session", level, cookie)
		}
		out := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://kontiki.example.org/sign-out", http.NoBody)
		out.Header.Set("Accept", "text/html")
		out.AddCookie(cookie)
		if res, _ := c.do(t, out); res.StatusCode != http.StatusSeeOther || c.canOpen(t, cookie) {
			t.Errorf("level %d: sign-out returned %d, or a copy of the cookie still works", level, res.StatusCode)
		}
		if got, want := c.canOpen(t, old), level < fsm.Level8; got != want {
			t.Errorf("level %d: a cookie of an earlier version works: %v, want %v", level, got, want)
		}
	}
}
