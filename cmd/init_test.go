package cmd

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestInitJoinAndServerRejectInvalidSetups(t *testing.T) {
	data := filepath.Join(t.TempDir(), "d1")
	env := map[string]string{"HOME": t.TempDir()}
	ports := freeAddresses(t, 3)
	addresses := []string{"--cluster-addr", ports[0], "--api-addr", ports[1], "--ingress-addr", ports[2]}
	run := func(wantCode int, args ...string) (out, problems string) {
		t.Helper()
		code, out, problems := cmdline{args: args, env: env}.run(t)
		if code != wantCode {
			t.Errorf("kontiki %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, wantCode, out, problems)
		}
		return out, problems
	}
	run(cli.ExitUsage, "init", "--data", data)
	run(cli.ExitUsage, "server", "--data", data)
	for _, args := range [][]string{{"init", "--node", "n1"}, {"join", "--node", "n2", "--token", "kj1.rubbish", "https://127.0.0.1:1"}} {
		if _, messages := run(cli.ExitUsage, append(args, "--data", data, "--api-addr", "127.0.0.1:0")...); !strings.Contains(messages, "--api-addr: 127.0.0.1:0 is not a fixed port") {
			t.Errorf("%s prints:\n%s", args[0], messages)
		}
	}
	out, messages := run(cli.ExitOK, append([]string{"init", "--data", data, "--node", "n1"}, addresses...)...)
	if !strings.Contains(out, "kt_") || !strings.Contains(out, "CA fingerprint") || !strings.Contains(messages, "next: kontiki server --data "+data) {
		t.Errorf("init prints:\n%s%s", out, messages)
	}
	if !strings.Contains(out, "https://"+ports[1]) || strings.Contains(messages, "level=") {
		t.Errorf("init prints:\n%s%s", out, messages)
	}
	again := filepath.Join(t.TempDir(), "d 3")
	_, messages = run(cli.ExitOK, append([]string{"init", "--data", again, "--node", "n1", "--engine", "embedded", "--builds", "2", "--log-level", "error", "--token", "kt_x"}, addresses...)...)
	if want := "next: kontiki server --data '" + again + "'\n"; !strings.Contains(messages, want) {
		t.Errorf("init does not print %q:\n%s", want, messages)
	}
	run(cli.ExitUsage, append([]string{"init", "--data", data, "--node", "n1"}, addresses...)...)
	if _, messages := run(cli.ExitUsage, "server", "--dev", "--data", data); !strings.Contains(messages, "was not created with --dev") {
		t.Errorf("server --dev with the data of a cluster prints:\n%s", messages)
	}
	if _, messages := run(cli.ExitUsage, "server", "--data", data, "--node", "n2"); !strings.Contains(messages, "belongs to node n1, not n2") {
		t.Errorf("server prints:\n%s", messages)
	}
	other := filepath.Join(t.TempDir(), "d2")
	run(cli.ExitUsage, "join", "--data", other, "--node", "n2", "https://127.0.0.1:1")
	run(cli.ExitDenied, "join", "--data", other, "--node", "n2", "--token", "kj1.rubbish", "https://127.0.0.1:1")
	run(cli.ExitUsage, "join", "--data", other, "--node", "n2", "--token-file", "/nonexistent", "https://127.0.0.1:1")
	if _, err := os.Stat(other); err == nil {
		t.Error("a refused join leaves its data directory behind")
	}
}

func TestInitWritesTheContextFileOnce(t *testing.T) {
	home := t.TempDir()
	init := func(node string) string {
		l := cmdline{args: []string{"init", "--json", "--data", filepath.Join(t.TempDir(), node), "--node", node}, env: map[string]string{"HOME": home}}
		code, out, problems := l.run(t)
		if code != cli.ExitOK {
			t.Fatalf("exit code %d: %s", code, problems)
		}
		return out
	}
	file := filepath.Join(home, ".config", "kontiki", "context.yaml")
	if out := init("n1"); !strings.Contains(out, file) {
		t.Errorf("init prints %s", out)
	}
	info, err := os.Stat(file)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the context file is %v (%v)", info, err)
	}
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if out := init("n2"); strings.Contains(out, file) {
		t.Errorf("a second init prints it wrote %s", out)
	}
	if after, err := os.ReadFile(file); err != nil || !bytes.Equal(before, after) {
		t.Errorf("a second init changed the context (%v)", err)
	}
}
