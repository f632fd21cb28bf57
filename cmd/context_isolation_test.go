package cmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestNamedContextIsNotMixedWithAnotherCluster(t *testing.T) {
	serve := func(handle http.HandlerFunc) string {
		s := httptest.NewServer(handle)
		t.Cleanup(s.Close)
		return s.URL
	}
	staging := serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte("{}"))
	})
	other := serve(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the other cluster received %s", r.URL) })
	home := t.TempDir()
	type env = map[string]string
	for _, step := range []struct {
		args string
		env  env
		code int
		want string
	}{
		{"context set --context staging --token kt_login_secret --server " + staging, nil, cli.ExitOK, "saved"},
		{"context use staging", nil, cli.ExitOK, "switched"},
		{"projects --server " + other, nil, cli.ExitUsage, "refusing to send the token of context staging"},
		{"projects", env{"KONTIKI_SERVER": other}, cli.ExitUsage, "refusing to send the token of context staging"},
		{"logout --server " + other, nil, cli.ExitUsage, "refusing to send the token of context staging"},
		{"login --server " + other, nil, cli.ExitUsage, "context staging is for " + staging},
		{"context set --server " + other, nil, cli.ExitUsage, "context staging is for " + staging},
		{"context", env{"KONTIKI_SERVER": other, "KONTIKI_TOKEN": "kt_other"}, cli.ExitOK, other},
		{"context --server " + staging + "/", nil, cli.ExitOK, "set"},
		{"sso disable", nil, cli.ExitFailed, "Context: staging (" + staging + ")"},
		{"logout", env{"KONTIKI_SERVER": other}, cli.ExitOK, "logged out"},
		{"context set --context staging --server " + other, nil, cli.ExitOK, "saved"},
	} {
		code, out, messages := cmdline{args: strings.Fields(step.args), env: merge(step.env, env{"HOME": home}), terminal: true}.run(t)
		if code != step.code || !strings.Contains(out+messages, step.want) {
			t.Fatalf("kontiki %s: exit code %d, want %d and %q:\n%s%s", step.args, code, step.code, step.want, out, messages)
		}
	}
}
