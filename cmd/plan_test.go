package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// During an upgrade the node may not compute changes. The plan still warns about what such a node does report.
func TestPlanFromAnEarlierVersion(t *testing.T) {
	node := &fakeNode{t: t, end: fsm.Deployment{ID: fsm.NewID(), Number: 2}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !strings.HasSuffix(r.URL.Path, "/plan") {
			node.ServeHTTP(w, r)
			return
		}
		plan := api.Plan{Project: "shop", Number: 2, Replaces: &api.PlanDeployment{Number: 1}, Domains: []string{"a.example.org"}, Restricted: true}
		if err := json.NewEncoder(w).Encode(plan); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	args := []string{"deploy", "--detach", "--server", server.URL, "-p", "shop", "--image", "nginx", "--domain", "b.example.org"}
	code, _, messages := cmdline{args: args}.run(t)
	for _, want := range []string{"+ add domain b.example.org", "! remove domain a.example.org", "! remove all access restrictions", "! this plan omits changes to volumes"} {
		if code != cli.ExitOK || !strings.Contains(messages, want) {
			t.Errorf("exit code %d, without %q:\n%s", code, want, messages)
		}
	}
	node.to = ""
	if code, _, messages = (cmdline{args: append(args, "--inherit", "live")}).run(t); code == cli.ExitOK || node.to != "" || !strings.Contains(messages, "--inherit is not supported") {
		t.Errorf("exit code %d:\n%s", code, messages)
	}
}

func TestAForgottenRouteIsRefusedBeforeTheUpload(t *testing.T) {
	env := respondingNode(t, func(*http.Request) any {
		return api.Plan{Project: "shop", Live: &fsm.Shape{Kind: fsm.ShapeCompose, Route: "auth:4180", Unrouted: []string{"app"}},
			Compose: fsm.ComposeOptions{Route: "auth:4180"}, Variables: []string{"BIND", "OTHER"}}
	})
	dir := t.TempDir()
	const file = "services: {app: {image: a, ports: ['${BIND:-0.0.0.0}:80:3000']}, auth: {image: b, expose: [4180]}}"
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	for flags, refused := range map[string]bool{"": true, "--route auth:4180": false, "--inherit live": false} {
		code, plan, problems := cmdline{args: append([]string{"deploy", dir, "-p", "shop", "--dry-run"}, strings.Fields(flags)...), env: env}.run(t)
		if (code != cli.ExitOK) != refused || strings.Contains(problems, "routes it to auth:4180") != refused {
			t.Errorf("with %q, the exit code is %d:\n%s", flags, code, problems)
		}
		if !refused && (!strings.Contains(plan, "routes / to port 4180") || !strings.Contains(plan, "the project sets BIND, so")) {
			t.Errorf("with %q, the plan is\n%s", flags, plan)
		}
	}
}

func TestAPlanDoesNotCallAPublishedPortPrivate(t *testing.T) {
	const private, earlier = "is not published: a database console", "a node with version 0.3.0 may build this deployment and publish the ports 8081"
	dir := t.TempDir()
	const file = "services: {web: {image: a, ports: ['80:80']}, adminer: {image: adminer, ports: ['8081:8080']}}"
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		level fsm.Level
		live  []fsm.PublishedPort
	}{{fsm.Level8, nil}, {fsm.Level9, nil}, {fsm.Level9, []fsm.PublishedPort{{Port: 8081, Target: 8080, Protocol: fsm.TCP}}}} {
		env := respondingNode(t, func(r *http.Request) any {
			if r.URL.Path == "/api/me" {
				return api.Me{Level: test.level}
			}
			return api.Plan{Project: "shop", Live: &fsm.Shape{Kind: fsm.ShapeCompose, Ports: test.live}}
		})
		code, plan, messages := cmdline{args: []string{"deploy", dir, "-p", "shop", "--dry-run"}, env: env}.run(t)
		if code != cli.ExitOK || strings.Contains(plan, private) != (test.live == nil) || strings.Contains(messages, earlier) != (test.level == fsm.Level8) {
			t.Errorf("%+v: exit code %d:\n%s%s", test, code, plan, messages)
		}
	}
}

func TestAnAmbiguousSourceIsNotLeftToAnEarlierBuilder(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"index.html": "hello", "index.php": "<?php require 'config.php';", "config.php": "<?php $password = 'x';"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for level, refused := range map[fsm.Level]bool{fsm.Level8: true, fsm.Level9: false} {
		env := respondingNode(t, func(r *http.Request) any {
			if r.URL.Path == "/api/me" {
				return api.Me{Level: level}
			}
			return api.Plan{Project: "shop", Live: &fsm.Shape{Kind: fsm.ShapeBuilt}}
		})
		code, plan, messages := cmdline{args: []string{"deploy", dir, "-p", "shop", "--dry-run"}, env: env}.run(t)
		if (code != cli.ExitOK) != refused || !strings.Contains(plan+messages, "--build-auto") {
			t.Errorf("at level %d, it exits with %d and prints %q", level, code, messages)
		}
	}
}
