package client

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
)

// failingProxy returns the address of a proxy that responds with its own error page.
func failingProxy(t *testing.T, status int) string {
	t.Helper()
	return start(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", status) })
}

func TestProxyErrors(t *testing.T) {
	once := Config{Patience: -1}
	leaderless := start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.NoLeader) })
	events := start(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "data: {\"type\":\"end\"}\n\n") })
	write := func(addresses ...string) error {
		_, err := newClient(t, once, addresses...).CreateProject(t.Context(), api.ProjectCreate{Name: "x"})
		return err
	}
	for _, status := range []int{502, 503, 504, 520, 521, 522, 523, 524} {
		proxy := failingProxy(t, status)
		if err := write(proxy, dead(t)); errs.CodeOf(err) != errs.Unavailable || !strings.Contains(err.Error(), "outcome of the request is unknown") {
			t.Errorf("%d, a write: %v", status, err)
		}
		if _, err := newClient(t, once, proxy).Project(t.Context(), "x"); !strings.Contains(err.Error(), "proxy") || strings.Contains(err.Error(), "outcome") {
			t.Errorf("%d, a read: %v", status, err)
		}
		if err := write(leaderless, proxy); errs.CodeOf(err) != errs.NoLeader {
			t.Errorf("%d after no_leader: %v", status, err)
		}
		if err := newClient(t, once, proxy, events).Follow(t.Context(), "d", 0, func(api.Event) error { return nil }); err != nil {
			t.Errorf("%d, following a deployment: %v", status, err)
		}
	}
	if err := write(failingProxy(t, 413), leaderless); errs.CodeOf(err) != errs.TooLarge || !strings.Contains(err.Error(), "client_max_body_size") {
		t.Errorf("413: %v", err)
	}
}

func TestSlowRequestIsNotRestartedAfterAProxyTimeout(t *testing.T) {
	next := start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, errs.Conflict) })
	for status, want := range map[int]errs.Code{504: errs.Unavailable, 524: errs.Unavailable, 503: errs.Conflict} {
		c := newClient(t, Config{}, failingProxy(t, status), next)
		_, _, backup := c.Backup(t.Context(), api.Backup{}, io.Discard)
		_, export := c.ExportVolume(t.Context(), "shop", 1, api.ExportVolume{}, io.Discard)
		_, rebuild := c.RebuildMirror(t.Context())
		for _, err := range []error{backup, export, rebuild} {
			if errs.CodeOf(err) != want || want == errs.Unavailable && !strings.Contains(err.Error(), "response timeout") {
				t.Errorf("%d: %v", status, err)
			}
		}
	}
}

func TestAnUnknownOutcomeIsNotHiddenByLaterErrors(t *testing.T) {
	refusing := func(code errs.Code) string {
		return start(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, code) })
	}
	leaderless := refusing(errs.NoLeader)
	dropping := start(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	})
	for name, test := range map[string]struct {
		nodes   []string
		code    errs.Code
		unknown bool
	}{
		"timeout":      {[]string{refusing(errs.Timeout), leaderless}, errs.NoLeader, true},
		"proxy":        {[]string{failingProxy(t, 502), leaderless}, errs.NoLeader, true},
		"dropped":      {[]string{dropping, leaderless}, errs.NoLeader, true},
		"only dropped": {[]string{dropping}, errs.Unavailable, true},
		"never sent":   {[]string{dead(t), leaderless}, errs.NoLeader, false},
	} {
		c := newClient(t, Config{Patience: -1}, test.nodes...)
		_, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "x"})
		if e := errs.From(err); e.Code != test.code || (e.Hint == api.HintUnknownOutcome) != test.unknown {
			t.Errorf("%s, a write: %v; %s", name, err, e.Hint)
		}
		if _, err := c.Project(t.Context(), "x"); errs.From(err).Hint == api.HintUnknownOutcome {
			t.Errorf("%s, a read: %v", name, err)
		}
	}
}

func TestATruncatedResponseIsRetriedWithItsKey(t *testing.T) {
	keys := make(chan string, 2)
	node := func(length string) string {
		return start(t, func(w http.ResponseWriter, r *http.Request) {
			keys <- r.Header.Get(api.HeaderKey)
			w.Header().Set("Content-Length", length)
			_, _ = io.WriteString(w, `{"name":"x"}`)
		})
	}
	p, err := newClient(t, Config{Patience: -1}, node("100"), node("12")).CreateProject(t.Context(), api.ProjectCreate{Name: "x"})
	if err != nil || p.Name != "x" || len(keys) != 2 {
		t.Fatalf("got %+v, %v", p, err)
	}
	if first, second := <-keys, <-keys; first != second {
		t.Errorf("the keys are %q and %q", first, second)
	}
}
