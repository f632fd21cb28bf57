package cmd

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestNamedContexts(t *testing.T) {
	home := t.TempDir()
	dir := filepath.Join(home, ".config", "kontiki")
	const released = "server: https://127.0.0.1:1\ntoken: kt_production\n"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "context.yaml"), []byte(released), 0o600); err != nil {
		t.Fatal(err)
	}
	type env = map[string]string
	for _, step := range []struct {
		args string
		env  env
		code int
		want string
	}{
		{"context set --context staging --token kt_staging", nil, cli.ExitUsage, "requires --server"},
		{"context set --context staging --server https://127.0.0.1:2 --token kt_staging", nil, cli.ExitOK, "kontiki context use staging"},
		{"context", nil, cli.ExitOK, "https://127.0.0.1:1"},
		{"context --context staging", env{"KONTIKI_SERVER": "https://127.0.0.1:3"}, cli.ExitOK, "https://127.0.0.1:2"},
		{"context", env{"KONTIKI_CONTEXT": "staging"}, cli.ExitOK, "https://127.0.0.1:2"},
		{"context --context stagin", nil, cli.ExitUsage, `context "stagin" does not exist`},
		{"context --context=", nil, cli.ExitUsage, "invalid context name"},
		{"context use ../context", nil, cli.ExitUsage, "invalid context name"},
		{"context use stagin", nil, cli.ExitUsage, "does not exist"},
		{"context use staging", env{"KONTIKI_TOKEN": "x"}, cli.ExitOK, "KONTIKI_TOKEN is set"},
		{"context", nil, cli.ExitOK, "https://127.0.0.1:2"},
		{"context list --json", nil, cli.ExitOK, `{"name":"staging","current":true,"servers":["https://127.0.0.1:2"]}`},
		{"context remove staging --yes", nil, cli.ExitUsage, "is the current context"},
		{"context use default", nil, cli.ExitOK, "switched"},
		{"context remove staging --yes", nil, cli.ExitOK, "removed"},
		{"context --context staging", nil, cli.ExitUsage, "does not exist"},
	} {
		all := env{"HOME": home}
		maps.Copy(all, step.env)
		code, out, messages := cmdline{args: strings.Fields(step.args), env: all}.run(t)
		if code != step.code || !strings.Contains(out+messages, step.want) {
			t.Fatalf("kontiki %s: exit code %d, want %d and %q:\n%s%s", step.args, code, step.code, step.want, out, messages)
		}
	}
	if text, err := os.ReadFile(filepath.Join(dir, "context.yaml")); string(text) != released {
		t.Errorf("the file that earlier versions read has changed to %q (%v)", text, err)
	}
}

func TestRunningCommandKeepsItsContext(t *testing.T) {
	home := t.TempDir()
	env := map[string]string{"HOME": home}
	cmdline{args: []string{"context", "set", "--context", "staging", "--server", "https://127.0.0.1:2"}, env: env}.run(t)
	a := &cli.App{Getenv: func(key string) string { return env[key] }}
	if err := a.SelectContext(newRoot(a)); err != nil {
		t.Fatal(err)
	}
	if err := a.Contexts().Use("staging"); err != nil {
		t.Fatal(err)
	}
	if file, err := a.Contexts().Path(); filepath.Base(file) != "context.yaml" {
		t.Errorf("the command would save its token in %s (%v)", file, err)
	}
}
