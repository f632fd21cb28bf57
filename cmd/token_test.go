package cmd

import (
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// limitedToken deploys a new project with a deploy-only token for that project, and checks the audit log.
func limitedToken(t *testing.T, admin live, site string) {
	secret, messages := admin.run(cli.ExitOK, "token", "create", "ci", "--role", "deployer", "--project", "fresh", "--action", "deploy", "--expires", "90d")
	if !strings.Contains(messages, "role deployer for fresh, only deploy, valid until ") {
		t.Errorf("it prints:\n%s", messages)
	}
	ci := live{t, merge(admin.env, map[string]string{"KONTIKI_TOKEN": strings.TrimSpace(secret)})}
	if out, _ := ci.run(cli.ExitOK, "deploy", site, "--project", "fresh"); !strings.HasPrefix(out, "http://fresh.") {
		t.Errorf("deploy prints %q", out)
	}
	ci.has("status fresh", "#1", "on 1 of 1 nodes")
	ci.has("logs fresh", "health_check")
	ci.run(cli.ExitOK, "deploy", site, "--project", "fresh", "--detach")
	ci.run(cli.ExitNotFound, "cancel", fsm.NewID(), "--yes")
	ci.run(cli.ExitNotFound, "deploy", site, "--project", "hello")
	ci.run(cli.ExitNotFound, "status", "hello")
	ci.run(cli.ExitDenied, "rollback", "fresh", "--yes")
	ci.run(cli.ExitDenied, "token", "list")
	admin.has("token list", "ci", "deployer for fresh, only deploy")
	admin.has("audit --who ci --object fresh --since 1d", "deployment.create")
	admin.has("audit --who ci --format csv", "time,who,token", ",deployment.create,fresh,fresh,")
	admin.run(cli.ExitUsage, "audit", "--since", "yesterday")
	admin.run(cli.ExitUsage, "audit", "--format", "xls")
	admin.run(cli.ExitUsage, "token", "create", "x", "--expires", "soon")
}

// Anyone who can read a node's data directory can create an admin token, even if the context file and all tokens are
// lost.
func TestAdminTokenIsCreatedOnANode(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	data, home := t.TempDir(), t.TempDir()
	at, stop := startDev(t, nil, "--data", data)
	make := cmdline{args: []string{"token", "create", "rescue", "--data", data}, env: map[string]string{"HOME": home}}
	code, secret, messages := make.run(t)
	if code != cli.ExitOK || !strings.HasPrefix(secret, "kt_") || !strings.Contains(messages, "saved the context in "+home) {
		t.Fatalf("exit code %d, %q:\n%s", code, secret, messages)
	}
	context := map[string]string{"HOME": home}
	if code, out, messages := (cmdline{args: []string{"token", "list"}, env: context}).run(t); code != cli.ExitOK || !strings.Contains(out, "rescue") {
		t.Errorf("with it, exit code %d:\n%s%s", code, out, messages)
	}
	if code, _, messages := make.run(t); code == cli.ExitOK || !strings.Contains(messages, `token "rescue" already exists`) {
		t.Errorf("a second time, exit code %d:\n%s", code, messages)
	}

	// Do the same manually, without passing the token as an argument.
	fresh := map[string]string{"HOME": t.TempDir()}
	server := "https://" + at.API
	if code, _, messages := (cmdline{args: []string{"status", "--server", server}, env: fresh, patience: shortRetry}).run(t); code != cli.ExitUnreachable || !strings.Contains(messages, "--ca") {
		t.Errorf("without a fingerprint, exit code %d:\n%s", code, messages)
	}
	set := cmdline{args: []string{"context", "set", "--server", server, "--ca", data + "/tls/ca.crt", "--token-file", "-"}, env: fresh, in: secret}
	if code, _, messages := set.run(t); code != cli.ExitOK {
		t.Errorf("exit code %d:\n%s", code, messages)
	}
	if code, _, messages := (cmdline{args: []string{"status"}, env: fresh}).run(t); code != cli.ExitOK {
		t.Errorf("with the stored token, exit code %d:\n%s", code, messages)
	}

	stop()
	if code, _, messages := make.run(t); code != cli.ExitUnreachable || !strings.Contains(messages, "must be running") {
		t.Errorf("when the node does not run, exit code %d:\n%s", code, messages)
	}
}
