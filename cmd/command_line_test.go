package cmd

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/loopback"
)

var rewrite = flag.Bool("rewrite", false, "update the golden files")

// How long a command retries a request. The time counts from the first failure.
const (
	// longRetry outlasts a dial that times out on a busy machine.
	longRetry = 20 * time.Second
	// shortRetry is for a command that must give up after it has reached a server. It allows a few retries.
	shortRetry = time.Second
	// noRetry is for a command that must give up because nothing listens.
	noRetry = time.Millisecond
)

// cmdline is a CLI invocation and its environment.
type cmdline struct {
	args     []string
	env      map[string]string
	in       string
	terminal bool
	screen   bool          // standard output is a terminal
	job      bool          // no controlling terminal
	patience time.Duration // 0 for longRetry
}

func (l cmdline) run(t *testing.T) (code int, out, problems string) {
	t.Helper()
	if l.env["HOME"] == "" {
		l.env = merge(l.env, map[string]string{"HOME": t.TempDir()})
	}
	var stdout, stderr bytes.Buffer
	code = Execute(t.Context(), l.args, cli.Env{In: strings.NewReader(l.in), Out: &stdout, Err: &stderr, Terminal: l.terminal, Screen: l.screen, Attended: !l.job,
		Getenv: func(key string) string { return l.env[key] }, Patience: cmp.Or(l.patience, longRetry)})
	return code, stdout.String(), stderr.String()
}

func merge(all ...map[string]string) map[string]string {
	out := map[string]string{}
	for _, m := range all {
		maps.Copy(out, m)
	}
	return out
}

func kontiki(t *testing.T, args ...string) (code int, out, problems string) {
	t.Helper()
	return cmdline{args: args}.run(t)
}

// golden compares with a file below testdata, or writes it with -rewrite.
func golden(t *testing.T, file, got string) {
	t.Helper()
	path := filepath.Join("testdata", file)
	if *rewrite {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := gocmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s differs (-want +got); to update it: go test ./cmd -rewrite\n%s", path, diff)
	}
}

func TestHelpOfEveryCommandIsAsWritten(t *testing.T) {
	root := newRoot(&cli.App{})
	for _, c := range append(descendants(root), root) {
		name := strings.ReplaceAll(c.CommandPath(), " ", "-")
		t.Run(name, func(t *testing.T) {
			args := append(strings.Fields(c.CommandPath())[1:], "--help")
			code, out, problems := kontiki(t, args...)
			if code != cli.ExitOK || problems != "" {
				t.Fatalf("exit code %d, %q", code, problems)
			}
			golden(t, filepath.Join("help", name+".txt"), out)
			text, _, _ := strings.Cut(out, "Examples:")
			_, flags, _ := strings.Cut(out, "Flags:")
			for line := range strings.Lines(text + flags) {
				if n := utf8.RuneCountInString(line); n > cli.HelpWidth+6 { // flag descriptions wrap at word boundaries and may run slightly over
					t.Errorf("a line has %d columns: %s", n, line)
				}
			}
			if c.Short == "" || strings.HasSuffix(c.Short, ".") {
				t.Errorf("the short help is %q: a phrase without a full stop", c.Short)
			}
		})
	}
}

func TestUsageErrorsExitWith2AndAHint(t *testing.T) {
	for _, tt := range []struct {
		name string
		args []string
		want []string
	}{
		{"unknown command", []string{"depoly"}, []string{`unknown command "depoly"`, "deploy", "next: kontiki --help"}},
		{"unknown subcommand", []string{"token", "make"}, []string{`unknown command "make"`, "next: kontiki token --help"}},
		{"unknown flag", []string{"peers", "--fast"}, []string{"unknown flag: --fast", "next: kontiki peers --help"}},
		{"missing argument", []string{"cancel"}, []string{"accepts 1 arg(s)", "next: kontiki cancel --help"}},
		{"missing project", []string{"deploy", "."}, []string{"no project specified", "next: kontiki deploy . --project <name>"}},
		{"bad replicas", []string{"deploy", ".", "-p", "x", "--replicas", "many"}, []string{`--replicas: "many" is not a valid number`, "all or auto"}},
		{"nothing to deploy", []string{"deploy", "/nonexistent", "-p", "x"}, []string{"no such file", "specify a folder or an archive"}},
		{"token in clear", []string{"peers", "--server", "http://example.org:7400"}, []string{"would send the token unencrypted", "https://example.org:7400"}},
		{"bad server", []string{"peers", "--server", "ftp://x"}, []string{"not the address of a node"}},
		{"no such CA file", []string{"peers", "--ca", "/nonexistent"}, []string{"read the CA certificate", "kontiki init"}},
		{"bad limit", []string{"deployments", "--limit", "-1"}, []string{"invalid --limit -1"}},
		{"unknown shell", []string{"completion", "tcsh"}, []string{`invalid argument "tcsh"`}},
		{"nothing to store", []string{"context", "set"}, []string{"one of --server, --token and --ca is required"}},
		{"no folder to serve", []string{"serve"}, []string{"is not a folder", "--root"}},
		{"unknown engine", []string{"demo", "--engine", "podman"}, []string{`"podman" is not one of embedded, docker, auto`}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			code, out, problems := kontiki(t, tt.args...)
			if code != cli.ExitUsage || out != "" {
				t.Errorf("exit code %d, output %q, want code %d and none", code, out, cli.ExitUsage)
			}
			for _, want := range append(tt.want, "next: ") {
				if !strings.Contains(problems, want) {
					t.Errorf("%q is missing from:\n%s", want, problems)
				}
			}
		})
	}
}

func TestUnreachableNodesExitWith3(t *testing.T) {
	free := freeAddresses(t, 1)
	run := func(args ...string) (code int, out, problems string) {
		return cmdline{args: append(args, "--server", free[0]), patience: noRetry}.run(t)
	}
	code, _, problems := run("peers")
	if code != cli.ExitUnreachable || !strings.Contains(problems, "no node is reachable") || !strings.Contains(problems, "next: ") {
		t.Errorf("exit code %d:\n%s", code, problems)
	}
	code, _, problems = run("--json", "peers")
	if code != cli.ExitUnreachable || !strings.HasPrefix(problems, `{"error":{"code":"unavailable"`) {
		t.Errorf("with --json exit code %d:\n%s", code, problems)
	}
	code, _, problems = run("login", "--no-browser")
	if code != cli.ExitUnreachable || !strings.Contains(problems, "no node is reachable") || !strings.Contains(problems, "next: ") {
		t.Errorf("login: exit code %d:\n%s", code, problems)
	}
	code, out, _ := run("version")
	if code != cli.ExitOK || !strings.Contains(out, "unreachable") {
		t.Errorf("version without a node: exit code %d:\n%s", code, out)
	}
}

func TestInterruptedCommandsExitWith130(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, problems bytes.Buffer
	env := cli.Env{In: strings.NewReader(""), Out: &out, Err: &problems, Getenv: func(string) string { return "" }}
	if code := Execute(ctx, []string{"peers"}, env); code != cli.ExitInterrupted {
		t.Errorf("exit code %d:\n%s", code, &problems)
	}
}

func TestExitCodesAreExplained(t *testing.T) {
	code, out, _ := kontiki(t, "help", "exit-codes")
	if code != cli.ExitOK {
		t.Fatalf("exit code %d", code)
	}
	for _, known := range []string{"  0 ", "  1 ", "  2 ", "  3 ", "  4 ", "  5 ", "  6 ", "130 "} {
		if !strings.Contains(out, known) {
			t.Errorf("exit code %s is not explained", known)
		}
	}
}

func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		code, out, problems := kontiki(t, "completion", shell)
		if code != cli.ExitOK || !strings.Contains(out, "kontiki") {
			t.Errorf("%s: exit code %d, %d bytes, %s", shell, code, len(out), problems)
		}
	}
	code, out, _ := kontiki(t, "__complete", "dep")
	if code != cli.ExitOK || !strings.Contains(out, "deploy\t") || !strings.Contains(out, "deployments\t") {
		t.Errorf("completing dep: exit code %d:\n%s", code, out)
	}
}

func descendants(c *cobra.Command) []*cobra.Command {
	var all []*cobra.Command
	for _, sub := range c.Commands() {
		if sub.Runnable() {
			all = append(append(all, sub), descendants(sub)...)
		}
	}
	return all
}

// freeAddresses reserves n loopback addresses on which nothing listens.
func freeAddresses(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for range n {
		addr, err := loopback.Address()
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, addr)
	}
	return addrs
}
