package cmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/cmd/internal/server"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// devNode runs `kontiki server --dev` in this process and returns the environment for connecting to it.
func devNode(t *testing.T) (env map[string]string, ingress string) {
	t.Helper()
	t.Setenv("TMPDIR", t.TempDir())
	t.Cleanup(func() {
		left, err := filepath.Glob(filepath.Join(os.Getenv("TMPDIR"), "*"))
		if err != nil || len(left) > 0 {
			t.Errorf("the node left %v behind (%v)", left, err)
		}
	})
	at, _ := startDev(t, nil)
	return map[string]string{"KONTIKI_SERVER": "http://" + at.API, "KONTIKI_TOKEN": at.Token, "HOME": t.TempDir()}, at.Ingress
}

// startDev runs `kontiki server --dev` in this process, until the test ends or it is stopped.
func startDev(t *testing.T, env map[string]string, args ...string) (at server.Info, stop func()) {
	t.Helper()
	testtier.Slow(t)
	ctx, cancel := context.WithCancel(context.Background())
	read, write := io.Pipe()
	var log bytes.Buffer // server output only; read after it exits
	ended := make(chan int, 1)
	go func() {
		ended <- Execute(ctx, append([]string{"server", "--dev", "--json", "--log-level", "warn", "--engine", "embedded"}, args...),
			cli.Env{In: strings.NewReader(""), Out: write, Err: &log, Getenv: func(key string) string { return env[key] }})
		_ = write.Close()
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if code := <-ended; code != cli.ExitOK && code != cli.ExitInterrupted {
			t.Errorf("the node ended with exit code %d:\n%s", code, &log)
		}
	})
	t.Cleanup(stop)
	line, err := bufio.NewReader(read).ReadBytes('\n')
	if err != nil {
		t.Fatalf("the node does not start: %v", err)
	}
	if err := json.Unmarshal(line, &at); err != nil {
		t.Fatal(err)
	}
	return at, stop
}

// live runs command lines against a dev node.
type live struct {
	t   *testing.T
	env map[string]string
}

func (l live) run(wantCode int, args ...string) (out, problems string) {
	l.t.Helper()
	var stdout, stderr bytes.Buffer
	code := Execute(l.t.Context(), args, cli.Env{In: strings.NewReader(""), Out: &stdout, Err: &stderr, Patience: 20 * time.Second, Attended: true,
		Getenv: func(key string) string { return l.env[key] }})
	if code != wantCode {
		l.t.Errorf("kontiki %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, wantCode, &stdout, &stderr)
	}
	return stdout.String(), stderr.String()
}

// has runs a command that must succeed and print the words.
func (l live) has(args string, words ...string) string {
	l.t.Helper()
	out, _ := l.run(cli.ExitOK, strings.Fields(args)...)
	for _, word := range words {
		if !strings.Contains(out, word) {
			l.t.Errorf("kontiki %s does not print %q:\n%s", args, word, out)
		}
	}
	return out
}

func siteFolder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, body := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestCommandsAgainstARunningNode(t *testing.T) {
	env, ingress := devNode(t)
	l := live{t, env}
	site := siteFolder(t, map[string]string{"index.html": "<h1>hello</h1>", "style.css": "body{}"})

	out, messages := l.run(cli.ExitOK, "deploy", site, "--project", "hello")
	for _, want := range []string{"+ create project hello, served at hello.kontiki.localhost", "+ upload 2 files, 20 B", "+ run deployment #1 on dev", "Deployed #1 in ", "(1/1 replicas)"} {
		if !strings.Contains(messages, want) {
			t.Errorf("deploy does not print %q:\n%s", want, messages)
		}
	}
	if !strings.HasPrefix(out, "http://hello.kontiki.localhost:") {
		t.Errorf("deploy prints:\n%s", out)
	}
	wantPage(t, ingress, "hello.kontiki.localhost", "<h1>hello</h1>")

	out, _ = l.run(cli.ExitOK, "deploy", site, "--project", "hello", "--label", "again", "--json")
	var last struct {
		Deployment fsm.Deployment `json:"deployment"`
		URL        string         `json:"url"`
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil || last.Deployment.Status != fsm.StatusActive || last.URL == "" {
		t.Errorf("the last line of deploy --json is %s (%v)", lines[len(lines)-1], err)
	}

	t.Run("channels", func(t *testing.T) { channelsOfARunningNode(t, live{t, env}, site) })
	t.Run("failing deployment", func(t *testing.T) { failingDeployment(t, live{t, env}, ingress) })
	t.Run("looking", func(t *testing.T) { looking(t, live{t, env}, last.Deployment.ID) })
	t.Run("changing", func(t *testing.T) { changing(t, live{t, env}) })
	t.Run("unbuilt", func(t *testing.T) { unbuiltSite(t, live{t, env}) })
	t.Run("a token for one project", func(t *testing.T) { limitedToken(t, live{t, env}, site) })
	t.Run("denied", func(t *testing.T) {
		denied := live{t, merge(env, map[string]string{"KONTIKI_TOKEN": "kt_wrong"})}
		if _, messages := denied.run(cli.ExitDenied, "projects"); !strings.Contains(messages, "next: ") || strings.Contains(messages, "kt_wrong") {
			t.Errorf("it prints:\n%s", messages)
		}
	})
}

func wantPage(t *testing.T, ingress, host, want string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+ingress+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || string(body) != want {
		t.Errorf("%s gives %s: %q (%v)", host, res.Status, body, err)
	}
}

func failingDeployment(t *testing.T, l live, ingress string) {
	noIndex := siteFolder(t, map[string]string{"page.txt": "no index", "kontiki.yaml": "build: {output: .}"})
	_, messages := l.run(cli.ExitDeployment, "deploy", noIndex, "--project", "hello")
	for _, want := range []string{"~ replace #2 (again), which stays live until the new deployment is ready", "failed in building on node dev", "index.html", "last log lines:", "hint: ", "the previous deployment is still live", "next: ", "kontiki status "} {
		if !strings.Contains(messages, want) {
			t.Errorf("%q is missing from:\n%s", want, messages)
		}
	}
	_, failure, _ := strings.Cut(messages, "failed in building on node dev: ")
	if failure, _, _ = strings.Cut(failure, "\n"); strings.Count(messages, failure) != 1 {
		t.Errorf("the error is not printed exactly once:\n%s", messages)
	}
	wantPage(t, ingress, "hello.kontiki.localhost", "<h1>hello</h1>")

	notAnArchive := clitest.WriteFile(t, "site.zip", "this is no archive")
	if _, messages := l.run(cli.ExitFailed, "deploy", notAnArchive, "--project", "hello"); !strings.Contains(messages, "archive") {
		t.Errorf("it prints:\n%s", messages)
	}
}

func looking(t *testing.T, l live, id string) {
	l.has("status", "leader", "dev", "API", "INGRESS")
	l.has("status hello", " http://hello.kontiki.localhost", "#2 ("+id+") on 1 of 1 nodes", "#3", "failed in building")
	l.has("status "+id, "PHASE", "health_check", "done")
	l.has("projects", "hello", id)
	l.has("projects list --json", `{"items":[{"name":"hello"`)
	l.has("deployments --project hello --limit 2", "failed", id)
	l.has("deployments --status superseded", "superseded")
	l.has("peers", "dev", "leader", "embedded")
	l.has("hashes", "dev")
	l.has("repairs --since 1h --node dev", "REASON", "TOOK")
	l.run(cli.ExitUsage, "repairs", "--since", "yesterday")
	l.has("stats", "leader", "dev, term", "active 1", "last hour")
	l.has("status", "health")
	for list, args := range map[string]string{"peers": "node drain nothing --yes", "token list": "token revoke nothing --yes", "projects": "status nothing"} {
		if _, messages := l.run(cli.ExitNotFound, strings.Fields(args)...); !strings.Contains(messages, "next: list them with: kontiki "+list+"\n") {
			t.Errorf("kontiki %s prints:\n%s", args, messages)
		}
	}
	l.run(cli.ExitUsage, "node", "drain", "dev")
	l.has("settings", "base_domain", "kontiki.localhost")
	l.has("logs "+id, "building", "dev")
	l.has("logs -f --json "+id, `"phase":"building"`)
	l.has("version", "kontiki", "node dev")
	l.has("version --client", "kontiki")
	l.has("previews", "URL")
	l.has("env list hello", "KEY")
	l.has("credential list", "SERVER")
	l.run(cli.ExitNotFound, "webhook", "show", "hello")
	l.run(cli.ExitNotFound, "rollback", "nothing")
	l.run(cli.ExitNotFound, "rollback", "hello", "--to", "99")
	l.run(cli.ExitNotFound, "status", "nothing")
	l.run(cli.ExitNotFound, "logs", "nothing")
	l.run(cli.ExitNotFound, "deployments", "--project", "nothing")
	l.run(cli.ExitNotFound, "status", "01ARZ3NDEKTSV4RRFFQ69G5FAV")
	if out, _ := l.run(cli.ExitOK, "deployments", "--json", "--status", "cancelled"); out != "{\"items\":[]}\n" {
		t.Errorf("an empty list is %q", out)
	}
}

func changing(t *testing.T, l live) {
	l.has("settings set keep=9 deadlines.building=45m", "keep", "9", "45m0s")
	l.has("settings set stuck_phases.building=20m full_pass=2m", "stuck_phases.building", "20m0s", "2m0s")
	l.run(cli.ExitUsage, "settings", "set", "stuck_phases.active=20m")
	if _, messages := l.run(cli.ExitUsage, "settings", "set", "kep=9"); !strings.Contains(messages, "did you mean keep?") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitFailed, "settings", "set", "queue=random")
	l.run(cli.ExitOK, "projects", "create", "empty", "--domain", "www.example.org", "--metadata", "team=web")
	l.run(cli.ExitFailed, "projects", "create", "empty")
	l.has("projects", "www.example.org")
	if _, messages := l.run(cli.ExitUsage, "projects", "delete", "empty"); !strings.Contains(messages, "add --yes") {
		t.Errorf("it prints:\n%s", messages)
	}
	l.run(cli.ExitOK, "projects", "delete", "empty", "--yes")
	l.run(cli.ExitNotFound, "projects", "delete", "empty", "--yes")

	secret := strings.TrimSpace(l.has("token create ci"))
	other := live{t, merge(l.env, map[string]string{"KONTIKI_TOKEN": secret})}
	other.has("projects", "hello")
	var tokens cli.Items[fsm.Token]
	if err := json.Unmarshal([]byte(l.has("token list --json")), &tokens); err != nil || len(tokens.Items) != 2 {
		t.Fatalf("%d tokens, %v", len(tokens.Items), err)
	}
	for _, token := range tokens.Items {
		if token.Name == "ci" {
			l.run(cli.ExitOK, "token", "revoke", token.ID, "--yes")
		}
	}
	other.run(cli.ExitDenied, "projects")
	l.has("token join --ttl 10m", "kj1.")
	l.run(cli.ExitUsage, "peers", "remove", "dev")
	l.run(cli.ExitFailed, "peers", "remove", "dev", "--yes")

	site := siteFolder(t, map[string]string{"index.html": "x"})
	id := strings.TrimSpace(l.has("deploy " + site + " --project later --detach"))
	l.has("logs -f "+id, "health_check")
	l.run(cli.ExitFailed, "cancel", id, "--yes")
}

// An unbuilt site whose build output is unknown is refused as a new project. A live site deploys it as is, with a warning
// before the upload, which is not repeated at the end.
func unbuiltSite(t *testing.T, l live) {
	site := siteFolder(t, map[string]string{"index.html": `<script type="module" src="/src/main.ts"></script>`, "package.json": `{"scripts": {"build": "tsc"}}`})
	if _, messages := l.run(cli.ExitUsage, "deploy", site, "--project", "unbuilt"); !strings.Contains(messages, "--build-output FOLDER") {
		t.Errorf("for a new project it prints:\n%s", messages)
	}
	l.run(cli.ExitOK, "deploy", siteFolder(t, map[string]string{"index.html": "x"}), "--project", "unbuilt")
	const warns = "index.html loads src/main.ts"
	if _, messages := l.run(cli.ExitOK, "deploy", site, "--project", "unbuilt"); !strings.Contains(messages, "  ! "+warns) || strings.Count(messages, warns) != 1 {
		t.Errorf("for a folder it prints:\n%s", messages)
	}
}
