package static

import "testing"

func TestCORSPreflightSucceeds(t *testing.T) {
	ask := browse(t, served(t, files{"index.html": "home"}))
	if r := ask("OPTIONS", "/", "Origin", "https://example.org", "Access-Control-Request-Method", "GET"); r.status != 204 || r.body != "" {
		t.Errorf("preflight: %d %q", r.status, r.body)
	}
	if r := ask("OPTIONS", "/"); r.status != 405 {
		t.Errorf("other OPTIONS request: %d", r.status)
	}
}
