package cmd

import (
	"encoding/json"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// fakeNode responds to the CLI as a node would, and records what it receives.
type fakeNode struct {
	t       *testing.T
	plan    string // query of the plan request
	created api.Deploy
	archive []byte // nil when none was sent
	to      string // project that was deployed to
	end     fsm.Deployment
	lines   []string
}

func (f *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	parts := strings.Split(strings.TrimPrefix(r.URL.Path, "/api/"), "/")
	var answer any
	switch last := parts[len(parts)-1]; {
	case last == "plan" && r.Method == http.MethodPost: // respond like a node of 0.2.0
		w.WriteHeader(http.StatusMethodNotAllowed)
		answer = api.ErrorBody{Error: api.Error{Error: errs.Error{Code: errs.MethodNotAllowed, Message: "the method POST is not allowed"}}}
	case last == "plan":
		f.plan = r.URL.RawQuery
		answer = api.Plan{Project: parts[1], Number: 1}
	case last == "rollback" && r.Method == http.MethodGet:
		answer = api.RollbackPlan{Project: parts[1], Number: 1, Target: f.end}
	case last == "deployments" && r.Method == http.MethodPost:
		f.to = parts[1]
		f.take(r)
		answer = f.end
	case last == "events":
		_, _ = io.WriteString(w, "id: 1\nevent: end\ndata: {\"type\":\"end\",\"index\":1}\n\n")
		return
	case last == "logs":
		page := api.ProjectLogs{Cursor: "c", More: r.URL.Query().Get("cursor") == ""}
		for _, line := range f.lines {
			page.Lines = append(page.Lines, api.LogLine{Node: "n1", Line: line})
		}
		answer = page
	default:
		answer = f.end
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		f.t.Error(err)
	}
}

func (f *fakeNode) take(r *http.Request) {
	doc := io.Reader(r.Body)
	if strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/") {
		form, err := r.MultipartReader()
		if err != nil {
			f.t.Error(err)
			return
		}
		if doc, err = form.NextPart(); err != nil {
			f.t.Error(err)
			return
		}
		defer func() { f.archive = f.rest(form) }()
	}
	if err := json.NewDecoder(doc).Decode(&f.created); err != nil {
		f.t.Error(err)
	}
}

// rest reads the part after the JSON document, and then the rest of the form.
func (f *fakeNode) rest(form *multipart.Reader) []byte {
	part, err := form.NextPart()
	if err != nil {
		f.t.Error(err)
		return nil
	}
	archive, err := io.ReadAll(part)
	if _, end := form.NextPart(); err != nil || end != io.EOF {
		f.t.Error(err, end)
	}
	return archive
}

func TestDeployRequests(t *testing.T) {
	dir := siteFolder(t, map[string]string{"kontiki.yaml": projectText, "Dockerfile": "FROM scratch\n"})
	archive := packedFolder(t, map[string]string{"kontiki.yaml": "environments: {staging: {port: 81}}", "Dockerfile": "FROM scratch\n"})
	full := siteFolder(t, map[string]string{"Dockerfile": "FROM scratch\n", "kontiki.yaml": "project: shop\ndomains: a.example.org\nhealth: {type: http, path: /up}\nbuild: {credential: hub, ssh: key}\n"})
	port, retries, replicas := 8080, 7, fsm.Replicas(2)
	volumes := []fsm.Volume{{Name: "data", Path: "/data"}}
	for _, row := range []struct {
		name    string
		args    []string
		project string
		want    api.Deploy
		plan    string
	}{
		{"a folder with its project file", []string{dir}, "shop", api.Deploy{Create: true, Complete: true, Spec: api.Spec{Port: &port,
			Env: map[string]string{"PASSWORD": canary, "LEVEL": "info"}, Volumes: volumes}}, "exclusive=true"},
		{"flags over an overlay", []string{dir, "--environment", "staging", "--env", "LEVEL=trace", "--replicas", "2", "--health-retries", "7", "--label", "x", "-p", "mine"}, "mine",
			api.Deploy{Create: true, Complete: true, Environment: "staging", Label: "x", Spec: api.Spec{Port: &port, Replicas: &replicas, Health: &api.HealthSpec{Retries: &retries},
				Env: map[string]string{"PASSWORD": canary, "LEVEL": "trace"}, Volumes: volumes}}, ""},
		{"an archive, whose project file the builder reads", []string{archive, "-p", "shop", "--environment", "staging", "--preview"}, "shop",
			api.Deploy{Create: true, Preview: true, Environment: "staging"}, "preview=true"},
		{"a repository", []string{"--git", "https://git.example.org/a.git", "--ref", "v1", "--submodules", "--credential", "code", "-p", "shop"}, "shop",
			api.Deploy{Create: true, Git: &fsm.Git{URL: "https://git.example.org/a.git", Ref: "v1", Submodules: true, Credential: "code"}}, "source=git"},
		{"an image", []string{"--image", "nginx", "--port", "8080", "--pull", "never", "--credential", "hub", "-p", "shop", "--env", "SECRET"}, "shop",
			api.Deploy{Create: true, Image: &fsm.Image{Reference: "nginx", Pull: fsm.PullNever, Credential: "hub"}, Spec: api.Spec{Port: &port, Env: map[string]string{"SECRET": canary}}}, "kind=image"},
		{"every flag of a spec", []string{"--git", "https://git.example.org/a.git", "--lfs", "-p", "shop", "--replicas", "2", "--port", "8080", "--domain", "a.example.org,b.example.org",
			"--domain", "c.example.org", "-e", "SECRET", "--env", "LEVEL=a,${b}", "--health", "http", "--health-path", "/${up}", "--health-interval", "1m", "--health-timeout", "500ms",
			"--health-retries", "7", "--health-start-period", "2s", "--stop-grace", "3s", "--rollback-window", "1m30s", "--build-credential", "hub", "--build-ssh", "key"}, "shop",
			api.Deploy{Create: true, Git: &fsm.Git{URL: "https://git.example.org/a.git", LFS: true}, Spec: api.Spec{Replicas: &replicas, Port: &port,
				Domains: []string{"a.example.org", "b.example.org", "c.example.org"}, Env: map[string]string{"SECRET": canary, "LEVEL": "a,${b}"},
				Health:    &api.HealthSpec{Type: new(fsm.HealthHTTP), Path: new("/${up}"), Interval: new(fsm.Millis(60_000)), Timeout: new(fsm.Millis(500)), Retries: &retries, StartPeriod: new(fsm.Millis(2000))},
				StopGrace: new(fsm.Millis(3000)), RollbackWindow: new(fsm.Millis(90_000)), Build: &fsm.Build{Credential: "hub", SSH: "key"}}}, "source=git"},
		{"flags that scripts leave empty", []string{full, "--git", "", "--ref", "", "--image", "", "--pull", "", "--credential", "", "--project", "", "--domain", "",
			"--health", "", "--health-path", "", "--build-credential", "", "--build-ssh", ""}, "shop",
			api.Deploy{Create: true, Complete: true, Spec: api.Spec{Health: &api.HealthSpec{Type: new(fsm.HealthType("")), Path: new("")}, Build: &fsm.Build{Credential: "hub", SSH: "key"}}}, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.name == "flags over an overlay" { // containers with volumes have one replica
				volumes := strings.Replace(projectText, `volumes: ["data:/data"]`, "volumes: [\"data:/data\"]\noverlap: true", 1)
				if err := os.WriteFile(filepath.Join(dir, "kontiki.yaml"), []byte(volumes), 0o644); err != nil {
					t.Fatal(err)
				}
				overlap := true
				row.want.Spec.Overlap = &overlap
			}
			node := &fakeNode{t: t, end: fsm.Deployment{ID: fsm.NewID(), Number: 1}}
			server := httptest.NewServer(node)
			defer server.Close()
			code, out, problems := cmdline{args: append([]string{"deploy", "--detach", "--server", server.URL}, row.args...), env: map[string]string{"SECRET": canary}}.run(t)
			if code != cli.ExitOK || strings.Contains(out+problems, canary) {
				t.Fatalf("exit code %d:\n%s%s", code, out, problems)
			}
			if diff := cmp.Diff(row.want, node.created); diff != "" {
				t.Error(diff)
			}
			if node.to != row.project || (node.archive != nil) != (row.want.Git == nil && row.want.Image == nil) || !strings.Contains(node.plan, row.plan) || strings.Contains(node.plan, "canary") {
				t.Errorf("to %s, archive of %d bytes, plan of %s", node.to, len(node.archive), node.plan)
			}
		})
	}
}

// Standard output is for scripts: the ID of a queued deployment, the URL of a live one, or one JSON document.
func TestScriptsCaptureTheIDAndTheURL(t *testing.T) {
	site := siteFolder(t, map[string]string{"index.html": "x"})
	end := fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 3}
	end.Status, end.Instances = fsm.StatusActive, []fsm.Instance{{Node: "n1"}}
	server := httptest.NewServer(&fakeNode{t: t, end: end})
	defer server.Close()
	for _, args := range [][]string{{"deploy", site, "-p", "shop"}, {"rollback", "shop"}} {
		run := func(more ...string) string {
			t.Helper()
			code, out, messages := cmdline{args: append(append(args, "--server", server.URL), more...)}.run(t)
			if code != cli.ExitOK || strings.Contains(messages, "Plan for project shop") == (len(more) > 1) {
				t.Errorf("kontiki %s %v: exit code %d, it prints:\n%s", args[0], more, code, messages)
			}
			return out
		}
		if out := run("--detach"); out != end.ID+"\n" {
			t.Errorf("%s --detach prints %q, want the ID", args[0], out)
		}
		if out := run(); !strings.HasPrefix(out, "http://shop.") || strings.Count(out, "\n") != 1 {
			t.Errorf("%s prints %q, want the URL", args[0], out)
		}
		var created struct{ Deployment fsm.Deployment }
		if out := run("--detach", "--json"); json.Unmarshal([]byte(out), &created) != nil || created.Deployment.ID != end.ID {
			t.Errorf("%s --detach --json prints %q, want one document", args[0], out)
		}
	}
}

// Credentials in a Git URL are rejected before any output or request.
func TestAPasswordInAGitURLIsNotShown(t *testing.T) {
	node := &fakeNode{t: t}
	server := httptest.NewServer(node)
	defer server.Close()
	for _, project := range [][]string{nil, {"-p", "leak"}} {
		args := append([]string{"deploy", "--server", server.URL, "--git", "https://bot:" + canary + "@git.example.org/x.git"}, project...)
		code, out, messages := cmdline{args: args}.run(t)
		if code != cli.ExitUsage || strings.Contains(out+messages, canary) || !strings.Contains(messages, "kontiki credential set") || node.plan != "" {
			t.Errorf("exit code %d:\n%s%s", code, out, messages)
		}
	}
}

func TestAnEmptyProjectFlagIsNotIgnoredSilently(t *testing.T) {
	dir := siteFolder(t, map[string]string{"kontiki.yaml": "project: shop", "index.html": "hello"})
	t.Chdir(dir)
	node := &fakeNode{t: t, end: fsm.Deployment{ID: fsm.NewID(), Number: 1}}
	server := httptest.NewServer(node)
	defer server.Close()
	deploy := []string{"deploy", "--detach", "--server", server.URL, "-p", ""}
	if code, _, stderr := (cmdline{args: append(deploy, "--image", "nginx")}).run(t); code != cli.ExitUsage || !strings.Contains(stderr, "--project is empty") || node.to != "" {
		t.Errorf("an image: exit code %d, deployed to %q:\n%s", code, node.to, stderr)
	}
	if code, _, stderr := (cmdline{args: append(deploy, ".")}).run(t); code != cli.ExitOK || !strings.Contains(stderr, "--project is empty") || node.to != "shop" {
		t.Errorf("a folder: exit code %d, deployed to %q:\n%s", code, node.to, stderr)
	}
}
