package rules

import (
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func maintenance(page string) *fsm.Maintenance {
	sum := sha256.Sum256([]byte("let-me-in"))
	return &fsm.Maintenance{Page: []byte(page), Pass: sum[:], RetryAfter: 90_500}
}

func TestClosed(t *testing.T) {
	if Closed(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), nil) {
		t.Error("closed without maintenance")
	}
	const accepts = "text/html,application/xhtml+xml"
	for _, tt := range []struct {
		name, accept, page, want, retry string
		m                               *fsm.Maintenance
	}{
		{"a browser", accepts, "<p>Back at noon</p>", "<p>Back at noon</p>", "91", maintenance("<p>Back at noon</p>")},
		{"a browser without a page", accepts, "", "This site is under maintenance", "300", &fsm.Maintenance{Pass: make([]byte, 32)}},
		{"a machine", "application/json", "", `"code":"unavailable"`, "91", maintenance("<p>Back at noon</p>")},
		{"a health check", "", "", `"request_id"`, "91", maintenance("<p>Back at noon</p>")},
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			req, rec := httptest.NewRequest(method, "http://app.example.org:8080/x", nil), httptest.NewRecorder()
			req.Header.Set("Accept", tt.accept)
			req.Header.Set("Cookie", BypassName+"=wrong")
			if !Closed(rec, req, tt.m) {
				t.Fatalf("%s: open", tt.name)
			}
			res, body := rec.Result(), rec.Body.String()
			isPage := strings.HasPrefix(res.Header.Get("Content-Type"), "text/html")
			if res.StatusCode != 503 || res.Header.Get("Retry-After") != tt.retry || !strings.Contains(body, tt.want) || isPage != (tt.accept == accepts) || res.Header.Get("Cache-Control") != "no-store" {
				t.Errorf("%s: %d %v %s", tt.name, res.StatusCode, res.Header, body)
			}
			var problem struct{ Error errs.Error }
			if err := json.Unmarshal([]byte(body), &problem); !isPage && (err != nil || problem.Error.Hint == "") {
				t.Errorf("%s: %s, %v", tt.name, body, err)
			}
		}
	}
}

func TestPassBypassesMaintenance(t *testing.T) {
	for address, want := range map[string]string{
		"https://app.example.org/?kontiki-pass=let-me-in":                       "/",
		"http://app.example.org/a%2Fb?x=1&kontiki-pass=let-me-in&y=%20":         "/a%2Fb?x=1&y=%20",
		"https://app.example.org//example.com/?kontiki-pass=let-me-in":          "/example.com/",
		"https://app.example.org/?kontiki-pass=wrong":                           "",
		"https://app.example.org/?kontiki-pass=":                                "",
		"https://app.example.org/?kontiki-pass=wrong&kontiki-pass=let-me-in&z=": "",
	} {
		req, rec, m := httptest.NewRequest(http.MethodGet, address, nil), httptest.NewRecorder(), maintenance("")
		if !Closed(rec, req, m) {
			t.Fatalf("%s is passed on", address)
		}
		res := rec.Result()
		if res.Header.Get("Location") != want || (want == "") != (res.StatusCode == 503) || (want == "") != (len(res.Cookies()) == 0) {
			t.Errorf("%s: %d %v", address, res.StatusCode, res.Header)
		}
		if want == "" {
			continue
		}
		c := res.Cookies()[0]
		if !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Secure != strings.HasPrefix(address, "https") || c.Path != "/" {
			t.Errorf("%s: %v", address, c)
		}
		next := httptest.NewRequest(http.MethodPost, "https://app.example.org/x", nil)
		next.AddCookie(c)
		if Closed(httptest.NewRecorder(), next, m) {
			t.Errorf("%s: closed with the cookie", address)
		}
		m.Pass = make([]byte, 32)
		if !Closed(httptest.NewRecorder(), next, m) {
			t.Error("an old pass opens the next maintenance")
		}
	}
}
