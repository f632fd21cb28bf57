package dashboard

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/errs"
)

func TestAPIRequestsAreTheUsersOwn(t *testing.T) {
	var got []string
	s := &server{api: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, fmt.Sprintf("%s %s%s from %s for %s, %s, key %q, index %s", r.Method, r.Host, r.RequestURI, r.RemoteAddr,
			r.Header.Get("X-Forwarded-For"), r.Header.Get("Authorization"), r.Header.Get(api.HeaderKey), r.Header.Get(api.HeaderMinIndex)))
		w.Header().Set(api.HeaderIndex, fmt.Sprint(10+len(got)))
		fmt.Fprint(w, "{}")
	})}
	r := httptest.NewRequest(http.MethodPost, "http://n1.test/form", nil)
	r.Header.Set("X-Forwarded-For", "198.51.100.7")
	r.AddCookie(&http.Cookie{Name: cookieIndex, Value: "5"})
	a := s.client(r, "secret")
	for _, key := range []string{"", "form", "form"} {
		a.idempotencyKey = key
		if err := a.DeleteProject(t.Context(), "a/b"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.Me(t.Context()); err != nil {
		t.Fatal(err)
	}
	const user = " from 192.0.2.1:1234 for 198.51.100.7, Bearer secret, key "
	want := []string{
		"DELETE n1.test/api/projects/a%2Fb" + user + `"", index 5`,
		"DELETE n1.test/api/projects/a%2Fb" + user + `"form-1", index 5`,
		"DELETE n1.test/api/projects/a%2Fb" + user + `"form-2", index 5`,
		"GET n1.test/api/me" + user + `"", index 5`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if a.index != "13" || a.earliest != 11 || a.latest != 14 {
		t.Errorf("the last change is at %s, and the responses are from %d to %d", a.index, a.earliest, a.latest)
	}
}

func TestAPIRequestsAreNotRetried(t *testing.T) {
	calls := 0
	s := &server{api: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls++
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.ErrorBody{Error: api.Error{Error: *errs.New(errs.NoLeader, "no leader")}})
	})}
	_, err := s.client(httptest.NewRequest(http.MethodGet, "/", nil), "secret").Me(t.Context())
	if errs.CodeOf(err) != errs.NoLeader || calls != 1 {
		t.Errorf("after %d calls: %v", calls, err)
	}
}

// The client confirms these requests by itself, so only the dashboard can check what the user typed.
func TestUnconfirmedFormsDoNotReachTheAPI(t *testing.T) {
	dashboard := New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the API received %s %s", r.Method, r.URL)
		}
		fmt.Fprint(w, "{}")
	}))
	for _, path := range []string{"volumes/accept-empty", "volumes/delete-stale", "trash/e1/restore", "trash/e1/purge"} {
		form := url.Values{"confirm": {"other"}, "generation": {"1"}}
		w := serveSignedIn(dashboard, http.MethodPost, "/projects/shop/"+path, form)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "requires confirmation") {
			t.Errorf("%s: status %d\n%s", path, w.Code, w.Body)
		}
	}
}

// serveSignedIn passes a signed-in browser's request to a dashboard.
func serveSignedIn(dashboard http.Handler, method, path string, form url.Values) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, path, strings.NewReader(form.Encode())), httptest.NewRecorder()
	r.Header = http.Header{"Accept": {"text/html"}, "Content-Type": {"application/x-www-form-urlencoded"}}
	signedIn := httptest.NewRecorder()
	(&server{}).replaceToken(signedIn, r, "secret")
	for _, c := range signedIn.Result().Cookies() {
		r.AddCookie(c)
	}
	dashboard.ServeHTTP(w, r)
	return w
}
