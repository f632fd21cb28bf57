package cmd

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/fsm"
)

const canary = "canary-cmd-9a41"

// with runs a command with the given standard input and extra environment variables.
func (l live) with(in string, env map[string]string, wantCode int, args ...string) (out, problems string) {
	l.t.Helper()
	all := merge(l.env, env)
	var stdout, stderr strings.Builder
	code := Execute(l.t.Context(), args, cli.Env{In: strings.NewReader(in), Out: &stdout, Err: &stderr, Patience: 20 * time.Second, Attended: true,
		Getenv: func(key string) string { return all[key] }})
	if code != wantCode {
		l.t.Errorf("kontiki %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, wantCode, &stdout, &stderr)
	}
	if text := stdout.String() + stderr.String(); strings.Contains(text, canary) {
		l.t.Errorf("kontiki %s prints a secret:\n%s", strings.Join(args, " "), text)
	}
	return stdout.String(), stderr.String()
}

func secretsOfAProject(t *testing.T, l live) {
	l.run(cli.ExitOK, "projects", "create", "app")
	file := clitest.WriteFile(t, "app.env", "# of the app\n\nLEVEL=debug\nTOKEN\nEMPTY=\n")
	_, messages := l.with("", map[string]string{"PASSWORD": canary, "TOKEN": canary}, cli.ExitOK, "env", "set", "app", "PASSWORD", "--file", file)
	for _, want := range []string{"+ set EMPTY", "+ set LEVEL", "+ set PASSWORD", "+ set TOKEN", "has 4 variables", "kontiki deploy"} {
		if !strings.Contains(messages, want) {
			t.Errorf("%q is missing from:\n%s", want, messages)
		}
	}
	if _, messages := l.with("", nil, cli.ExitOK, "env", "set", "app", "LEVEL=info"); !strings.Contains(messages, "~ replace LEVEL") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.has("env list app", "EMPTY", "LEVEL", "PASSWORD", "TOKEN")
	l.run(cli.ExitUsage, "env", "unset", "app", "LEVEL")
	if _, messages := l.run(cli.ExitOK, "env", "unset", "app", "LEVEL", "TOKEN", "--yes"); !strings.Contains(messages, "- remove LEVEL") || !strings.Contains(messages, "has 2 variables") {
		t.Errorf("it prints:\n%s", messages)
	}
	for _, bad := range [][]string{{"env", "set", "app"}, {"env", "set", "app", "A-B=" + canary}, {"env", "set", "app", "UNSET_HERE"}, {"env", "set", "app", "--file", "/nonexistent"}} {
		l.with("", nil, cli.ExitUsage, bad...)
	}
	l.with("", map[string]string{"PASSWORD": canary}, cli.ExitNotFound, "env", "set", "nothing", "PASSWORD")

	if _, messages := l.with("", nil, cli.ExitOK, "secrets", "rotate", "--yes"); !strings.Contains(messages, "encrypted with it") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitUsage, "secrets", "rotate")
	l.has("env list app --json", `"name":"PASSWORD"`)
}

func credentials(t *testing.T, l live) {
	set := func(name string, more ...string) []string {
		return append([]string{"credential", "set", name, "--kind", "registry", "--host", "registry.example.org"}, more...)
	}
	l.with(canary+"\n", nil, cli.ExitOK, set("hub", "--username", "me")...)
	l.with("", nil, cli.ExitOK, set("hub", "--secret-file", clitest.WriteFile(t, "token", canary+"\n"))...)
	l.with(canary, nil, cli.ExitOK, "credential", "set", "code", "--kind", "ssh", "--host", "git.example.org", "--secret-file", "-",
		"--known-hosts", clitest.WriteFile(t, "hosts", "git.example.org ssh-ed25519 AAAA"))
	l.with("", nil, cli.ExitUsage, set("hub")...)
	l.with("", nil, cli.ExitUsage, set("hub", "--secret-file", "/nonexistent")...)
	l.with(canary, nil, cli.ExitUsage, "credential", "set", "hub", "--kind", "registry")
	l.with(canary, nil, cli.ExitFailed, "credential", "set", "hub", "--kind", "ftp", "--host", "x.example.org")
	l.has("credential list", "registry.example.org", "git.example.org", "ssh", "KEY")
	l.run(cli.ExitUsage, "credential", "remove", "hub")
	if _, messages := l.run(cli.ExitOK, "credential", "remove", "hub", "--yes"); !strings.Contains(messages, "- remove credential hub for registry.example.org") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitNotFound, "credential", "remove", "hub", "--yes")
}

func webhooks(t *testing.T, l live) {
	l.with("", nil, cli.ExitUsage, "webhook", "set", "app")
	l.with("", nil, cli.ExitFailed, "webhook", "set", "app", "--git", "ext::sh -c id")
	out, messages := l.with("", nil, cli.ExitOK, "webhook", "set", "app", "--git", "https://git.example.invalid/app.git", "--branch", "main", "--branch", "release/*", "--environment", "production")
	secret := strings.TrimSpace(out)
	if len(secret) < 40 || !strings.Contains(messages, "/hooks/app") {
		t.Fatalf("it prints %q and prints:\n%s", out, messages)
	}
	l.has("webhook show app", "/hooks/app", "main, release/*", "production", "https://git.example.invalid/app.git")

	body := `{"ref":"refs/heads/main","after":"` + strings.Repeat("a", 40) + `"}`
	mac := hmac.New(sha256.New, []byte(secret))
	_, _ = mac.Write([]byte(body))
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, l.env["KONTIKI_SERVER"]+"/hooks/app", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-GitHub-Event", "push")
	req.Header.Set("X-GitHub-Delivery", "1")
	req.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(mac.Sum(nil)))
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	var answer api.HookAnswer
	if err != nil || json.Unmarshal(text, &answer) != nil || res.StatusCode != http.StatusAccepted {
		t.Fatalf("the push is answered %s %s (%v)", res.Status, text, err)
	}
	l.has("status "+answer.Deployment, "git, https://git.example.invalid/app.git at "+strings.Repeat("a", 40))

	own := clitest.WriteFile(t, "secret", "a-secret-of-my-own-42\n")
	if out, _ := l.with("", nil, cli.ExitOK, "webhook", "set", "app", "--git", "https://git.example.invalid/app.git", "--secret-file", own); out != "a-secret-of-my-own-42\n" {
		t.Errorf("it prints %q", out)
	}
	l.run(cli.ExitUsage, "webhook", "remove", "app")
	l.run(cli.ExitOK, "webhook", "remove", "app", "--yes")
	l.run(cli.ExitNotFound, "webhook", "show", "app")
}

func versions(t *testing.T, l live, ingress string) {
	deploy := func(text string, more ...string) (out, messages string) {
		t.Helper()
		site := siteFolder(t, map[string]string{"index.html": text})
		return l.with("", nil, cli.ExitOK, append([]string{"deploy", site, "--project", "versions"}, more...)...)
	}
	deploy("one", "--label", "first")
	deploy("two", "--env", "SECRET="+canary, "--stop-grace", "3s")
	out, messages := deploy("three", "--preview")
	if !strings.Contains(messages, "+ run preview #3 on dev") || !strings.Contains(messages, "no changes to project versions") || !strings.Contains(out, "http://d3--versions.kontiki.localhost") || !strings.Contains(messages, "Deployed preview #3 in ") {
		t.Errorf("deploy --preview prints:\n%s%s", out, messages)
	}
	wantPage(t, ingress, "versions.kontiki.localhost", "two")
	wantPage(t, ingress, "d3--versions.kontiki.localhost", "three")
	l.has("previews versions", "http://d3--versions.kontiki.localhost")
	preview := strings.Fields(strings.Split(l.has("previews"), "\n")[1])[0]
	l.has("deployments --status preview", preview)

	_, messages = l.run(cli.ExitOK, "rollback", "versions")
	if !strings.Contains(messages, "+ roll back to #1 (first), created ") || !strings.Contains(messages, "~ replace #2") || !strings.Contains(messages, "Deployed #4 in ") {
		t.Errorf("rollback prints:\n%s", messages)
	}
	wantPage(t, ingress, "versions.kontiki.localhost", "one")
	l.run(cli.ExitOK, "rollback", "versions", "--to", "2")
	wantPage(t, ingress, "versions.kontiki.localhost", "two")
	l.run(cli.ExitOK, "rollback", preview)
	wantPage(t, ingress, "versions.kontiki.localhost", "three")
	l.run(cli.ExitOK, "env", "set", "versions", "LEVEL=info")
	if out, messages := l.run(cli.ExitOK, "env", "apply", "versions"); !strings.Contains(out, "http://versions.kontiki.localhost") || !strings.Contains(messages, "Deployed #7 in ") {
		t.Errorf("env apply prints:\n%s%s", out, messages)
	}
	wantPage(t, ingress, "versions.kontiki.localhost", "three")
	out, _ = l.run(cli.ExitOK, "rollback", "versions", "--json", "--detach")
	var last struct {
		Deployment fsm.Deployment `json:"deployment"`
	}
	if err := json.Unmarshal([]byte(out), &last); err != nil || last.Deployment.RollbackOf == "" {
		t.Errorf("%s (%v)", out, err)
	}
	l.has("logs -f " + last.Deployment.ID)
	l.has("status "+last.Deployment.ID, "rollback", "to "+last.Deployment.RollbackOf+", by ")
	l.run(cli.ExitUsage, "rollback", preview, "--to", "2")
	l.run(cli.ExitFailed, "rollback", "app")
}

func garbage(t *testing.T, l live) {
	l.has("gc --dry-run", "REASON")
	if _, messages := l.run(cli.ExitOK, "gc"); !strings.Contains(messages, "nothing to remove") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.has("settings set keep=1")
	due := map[string]api.Collected{}
	for _, item := range l.garbage().Items {
		due[item.Deployment] = item
	}
	want, collected := l.beyondOne()
	for id, item := range due {
		if want[id] == 0 || item.Number != want[id] || item.Project != "versions" || item.Kind != fsm.ArtifactStatic || item.Bytes <= 0 ||
			len(item.Nodes) != 1 || item.Nodes[0] != "dev" || item.Reason != "only the newest 1 deployments are kept" {
			t.Errorf("it is to be collected: %+v", item)
		}
	}
	for id, number := range want { // the result is the same whether this command or the leader collects first
		if _, found := due[id]; !found && !collected[id] {
			t.Errorf("release %d is kept, of %v", number, want)
		}
	}
	l.run(cli.ExitOK, "gc", "--yes")
	l.run(cli.ExitOK, "gc", "--yes", "--json")
	if left := l.garbage(); len(left.Items) > 0 || left.Unknown != "" {
		t.Errorf("after it, there is %+v", left)
	}
	if _, collected = l.beyondOne(); len(collected) != len(want) || len(want) == 0 {
		t.Errorf("%v are collected, of %v", collected, want)
	}
	l.has("settings set keep=9")
}

func (l live) garbage() (found api.Garbage) {
	l.t.Helper()
	if err := json.Unmarshal([]byte(l.has("gc --dry-run --json")), &found); err != nil || found.Items == nil {
		l.t.Fatal(err, found)
	}
	return found
}

// beyondOne returns the deployments that retention must collect when it keeps one, and those already collected. It must
// collect all successful ones except the live one, which is the newest, and its rollback source.
func (l live) beyondOne() (want map[string]uint64, collected map[string]bool) {
	l.t.Helper()
	var all cli.Items[fsm.Deployment]
	if err := json.Unmarshal([]byte(l.has("deployments versions --json")), &all); err != nil {
		l.t.Fatal(err)
	}
	want, collected = map[string]uint64{}, map[string]bool{}
	of := ""
	for _, d := range all.Items {
		if d.Status == fsm.StatusActive {
			of = d.RollbackOf
		}
	}
	for _, d := range all.Items {
		if d.Status == fsm.StatusSuperseded && d.ID != of {
			want[d.ID] = d.Number
		}
		if d.Collected {
			collected[d.ID] = true
		}
	}
	return want, collected
}

func projectLogs(t *testing.T, l live) {
	l.has("logs versions", "building", "dev")
	l.has("logs versions --since 1h", "building")
	if out, _ := l.run(cli.ExitOK, "logs", "versions", "--no-build"); out != "" {
		t.Errorf("a site's containers wrote:\n%s", out)
	}
	l.has("logs empty-of-it --json")
	l.run(cli.ExitUsage, "logs", "versions", "--since", "yesterday")
	ctx, cancel := context.WithCancel(t.Context())
	out := &stopper{after: "building", stop: cancel}
	code := Execute(ctx, []string{"logs", "versions", "--follow"}, cli.Env{In: strings.NewReader(""), Out: out, Err: io.Discard,
		Patience: 20 * time.Second, Getenv: func(key string) string { return l.env[key] }})
	if code != cli.ExitInterrupted {
		t.Errorf("following ends with exit code %d", code)
	}
}

// stopper stops a command when it has printed a text.
type stopper struct {
	after string
	stop  func()
}

func (s *stopper) Write(p []byte) (int, error) {
	if strings.Contains(string(p), s.after) {
		s.stop()
	}
	return len(p), nil
}

func TestAppsAgainstARunningNode(t *testing.T) {
	env, ingress := devNode(t)
	l := func(t *testing.T) live { return live{t, env} }
	l(t).run(cli.ExitOK, "projects", "create", "empty-of-it")
	l(t).has("settings set keep=50")
	t.Run("secrets", func(t *testing.T) { secretsOfAProject(t, l(t)) })
	t.Run("credentials", func(t *testing.T) { credentials(t, l(t)) })
	t.Run("webhooks", func(t *testing.T) { webhooks(t, l(t)) })
	t.Run("versions", func(t *testing.T) { versions(t, l(t), ingress) })
	t.Run("logs", func(t *testing.T) { projectLogs(t, l(t)) })
	t.Run("garbage", func(t *testing.T) { garbage(t, l(t)) })
	t.Run("images need an engine", func(t *testing.T) {
		_, messages := l(t).with("", nil, cli.ExitDeployment, "deploy", "--image", "nginx:1.27", "--port", "80", "--project", "img", "--env", "A="+canary)
		if !strings.Contains(messages, "+ pull image nginx:1.27") || !strings.Contains(messages, "+ add variable A") || !strings.Contains(messages, "ngine") {
			t.Errorf("it prints:\n%s", messages)
		}
	})
}
