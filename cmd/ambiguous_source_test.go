package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestConfigCheckWithoutAProjectFile(t *testing.T) {
	const node = `{"scripts": {"start": "node server.js"}}`
	type tree = map[string]string
	for _, row := range []struct {
		files tree
		flags []string
		code  int
		want  string
	}{
		{tree{"package.json": node, "server.js": ""}, nil, cli.ExitOK, "detected Node.js"},
		{tree{"package.json": node}, []string{"--json"}, cli.ExitOK, `"kind":"image"`},
		{tree{"package.json": node, "Procfile": "worker: node mail.js"}, nil, cli.ExitOK, "warning: the Procfile has no web process"},
		{tree{"package.json": node, "compose.yaml": "services: {app: {build: vendor/runtime}}"}, nil, cli.ExitUsage, "--build-auto"},
		{tree{"index.html": ""}, nil, cli.ExitOK, "static"},
		{tree{"index.html": "", "send.php": ""}, nil, cli.ExitUsage, "--build-auto"},
		{tree{"index.html": "", "send.php": ""}, []string{"--build-auto"}, cli.ExitOK, "detected PHP"},
		{tree{"Dockerfile": "FROM scratch", "Procfile": "worker: a", "compose.yaml": "invalid"}, nil, cli.ExitOK, "Procfile are ignored: worker"},
		{tree{"package.json": node, "compose.yaml": "services: {db: {image: postgres}}"}, nil, cli.ExitOK, "(Node.js 24) does not run"},
		{tree{"package.json": node, "compose.yaml": "invalid"}, []string{"--build-auto"}, cli.ExitOK, "detected Node.js"},
	} {
		code, out, problems := kontiki(t, append([]string{"config", "check", siteFolder(t, row.files)}, row.flags...)...)
		if code != row.code || !strings.Contains(out+problems, row.want) {
			t.Errorf("%v %v: exit code %d:\n%s%s", row.files, row.flags, code, out, problems)
		}
	}
}

func TestServerCodeIsPublishedOnlyOnRequestOrByALiveSite(t *testing.T) {
	env, _ := devNode(t)
	l := live{t, env}
	site := siteFolder(t, map[string]string{"index.html": "hello"})
	l.run(cli.ExitOK, "deploy", site, "--project", "old")
	if err := os.WriteFile(filepath.Join(site, "send.php"), []byte("<?php"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, messages := l.run(cli.ExitUsage, "deploy", site, "--project", "new"); !strings.Contains(messages, "--build-output .") {
		t.Errorf("a new project:\n%s", messages)
	}
	l.run(cli.ExitOK, "deploy", site, "--project", "new", "--build-output", ".")
	for _, flag := range []string{"--preview", "--yes", "--inherit=live"} {
		if _, messages := l.run(cli.ExitOK, "deploy", site, "--project", "old", flag); !strings.Contains(messages, "publishes the source code of send.php") {
			t.Errorf("a live project with %s:\n%s", flag, messages)
		}
	}
}
