package cmd

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config/contexts"
)

// storedContext writes a user context for a nonexistent cluster, and returns the home directory and the file.
func storedContext(t *testing.T) (home, file string) {
	t.Helper()
	home = t.TempDir()
	file = filepath.Join(home, ".config", "kontiki", "context.yaml")
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("server: https://127.0.0.1:1\ntoken: kt_x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return home, file
}

// Commands use the user's newest running --dev node. If another cluster is configured, they print a notice and leave
// its context unchanged.
func TestCommandsFindADevNode(t *testing.T) {
	home, stored := storedContext(t)
	env := map[string]string{"HOME": home}
	before, err := os.ReadFile(stored)
	if err != nil {
		t.Fatal(err)
	}
	first, stopFirst := startDev(t, env)
	want := func(code int, env map[string]string, args string, words ...string) {
		t.Helper()
		l := cmdline{args: strings.Fields(args), env: env}
		if code == cli.ExitUnreachable {
			l.patience = noRetry
		}
		got, out, messages := l.run(t)
		if got != code {
			t.Errorf("kontiki %s: exit code %d, want %d", args, got, code)
		}
		for _, w := range words {
			if !strings.Contains(out+messages, w) {
				t.Errorf("kontiki %s does not print %q:\n%s%s", args, w, out, messages)
			}
		}
	}
	notThatOne := "instead of https://127.0.0.1:1 from " + stored
	want(cli.ExitOK, env, "status", first.Cluster, "using the --dev node at https://"+first.API, notThatOne)
	if code, out, messages := (cmdline{args: []string{"context"}, env: env, job: true}).run(t); code != cli.ExitOK || !strings.Contains(out, "https://127.0.0.1:1") || messages != "" {
		t.Errorf("a job goes elsewhere than before, exit code %d:\n%s%s", code, out, messages)
	}
	want(cli.ExitOK, env, "status --json", first.Cluster, `{"notice":"using the --dev node`)
	want(cli.ExitOK, env, "context", first.Context, first.API, "used only while it is running")
	for _, chosen := range []map[string]string{{"KONTIKI_SERVER": "https://127.0.0.1:2"}, {"KONTIKI_CONTEXT": stored}, {"KONTIKI_TOKEN": "kt_y"}} {
		want(cli.ExitUnreachable, merge(env, chosen), "status", "no node is reachable: request to 127.0.0.1:")
	}
	want(cli.ExitUnreachable, env, "status --server https://127.0.0.1:2", "127.0.0.1:2")

	second, stopSecond := startDev(t, env)
	want(cli.ExitOK, env, "status", second.Cluster, "2 --dev nodes are running; using the newest (https://"+second.API, first.API)
	stopSecond()
	want(cli.ExitOK, env, "status", first.Cluster)
	stopFirst()
	want(cli.ExitUnreachable, env, "status", "127.0.0.1:1")
	left, err := os.ReadDir(filepath.Dir(stored))
	if err != nil || len(left) != 1 {
		t.Errorf("left over: %v (%v)", left, err)
	}
	if after, err := os.ReadFile(stored); err != nil || string(after) != string(before) {
		t.Errorf("the user's context became %s (%v)", after, err)
	}
}

// While a --dev node runs, commands never fall back to the user's other cluster. They wait briefly for the node and
// then fail.
func TestCommandsNeverBypassARunningDevNode(t *testing.T) {
	home, stored := storedContext(t)
	env := map[string]string{"HOME": home}
	place, err := (&cli.App{Getenv: func(key string) string { return env[key] }}).Contexts().LockDev()
	if err != nil {
		t.Fatal(err)
	}
	defer place.Release()
	fails := func(says string) {
		t.Helper()
		code, _, messages := cmdline{args: []string{"status"}, env: env, patience: noRetry}.run(t)
		if code != cli.ExitUnreachable || !strings.Contains(messages, says) || !strings.Contains(messages, "to use https://127.0.0.1:1: KONTIKI_CONTEXT="+stored) {
			t.Errorf("exit code %d, and it prints %s", code, messages)
		}
	}
	fails("the --dev node is still starting and is not responding")
	if err := place.Publish(contexts.Context{Servers: []string{"https://127.0.0.1:3"}}); err != nil {
		t.Fatal(err)
	}
	fails("the --dev node at https://127.0.0.1:3 is not responding")

	there := httptest.NewServer(http.NotFoundHandler())
	defer there.Close()
	published := make(chan error, 1)
	go func() { published <- place.Publish(contexts.Context{Servers: []string{there.URL}}) }()
	out, _ := live{t, env}.run(cli.ExitOK, "context")
	if err := <-published; err != nil || !strings.Contains(out, there.URL) {
		t.Errorf("a command that waits for the node finds %s (%v)", out, err)
	}
	place.Release()
	if out, messages := (live{t, env}).run(cli.ExitOK, "context"); !strings.Contains(out, "https://127.0.0.1:1") || messages != "" {
		t.Errorf("after the node it finds %s%s", out, messages)
	}
}

// A context left by a killed node is removed with a notice. A context that others own or can write is ignored and left
// in place.
func TestStaleAndSharedDevContextsAreIgnored(t *testing.T) {
	home, stored := storedContext(t)
	env := map[string]string{"HOME": home}
	for _, tt := range []struct {
		name  string
		mode  os.FileMode
		owner int
		says  string
	}{
		{"of a node that was killed", 0o600, os.Geteuid(), "the development node at https://127.0.0.1:3 has stopped; using cluster https://127.0.0.1:1"},
		{"that all may write", 0o666, os.Geteuid(), ""}, {"of another user", 0o600, 65534, ""},
	} {
		if tt.owner != os.Geteuid() && os.Geteuid() != 0 {
			continue // only root can create such a file; the same code checks the mode
		}
		file := filepath.Join(filepath.Dir(stored), "dev-1.yaml")
		if err := os.WriteFile(file, []byte("server: https://127.0.0.1:3\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(file, tt.owner, -1); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, tt.mode); err != nil {
			t.Fatal(err)
		}
		_, _, messages := cmdline{args: []string{"status"}, env: env, patience: noRetry}.run(t)
		if !strings.Contains(messages, "127.0.0.1:1") || !strings.Contains(messages, tt.says) || tt.says == "" && strings.Contains(messages, "--dev") {
			t.Errorf("%s: it prints %s", tt.name, messages)
		}
		if _, err := os.Stat(file); os.IsNotExist(err) != (tt.says != "") {
			t.Errorf("%s: the file is there: %v", tt.name, err == nil)
		}
		_ = os.Remove(file) // it may be gone
	}
}

// With --data, a --dev cluster keeps its state across restarts.
func TestDevClusterPersistsWithData(t *testing.T) {
	data, home := filepath.Join(t.TempDir(), "playground"), t.TempDir()
	at, stop := startDev(t, map[string]string{"HOME": home}, "--data", data)
	l := live{t, map[string]string{"HOME": home}}
	l.run(cli.ExitOK, "deploy", siteFolder(t, map[string]string{"index.html": "kept"}), "--project", "kept")
	stop()
	again, _ := startDev(t, map[string]string{"HOME": home}, "--data", data)
	if again.Cluster != at.Cluster || again.Token != at.Token || again.Data != data {
		t.Errorf("it was %+v, and is %+v", at, again)
	}
	l.has("status kept", "#1")
	wantPage(t, again.Ingress, "kept.kontiki.localhost", "kept")
}
