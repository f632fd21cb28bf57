package cmd

import (
	"path/filepath"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
)

func TestConfigCheckOfComposeFiles(t *testing.T) {
	dir := siteFolder(t, map[string]string{
		"compose.yaml": `services:
  web: {image: nginx, ports: ["3000:3000"], command: [serve, "${PASSWORD:?}"], environment: [PASSWORD]}
  admin: {image: backoffice, ports: ["4000:4000"], profiles: [tools], privileged: true}`,
		"compose.bad.yaml": "services:\n  web:\n    gpus: all",
	})
	password := "--env=PASSWORD=" + canary
	for _, row := range []struct {
		args []string
		code int
		want []string
	}{
		{[]string{dir, password}, cli.ExitOK, []string{"compose.yaml can be deployed", "routes / to port 3000", "--profile tools"}},
		{[]string{filepath.Join(dir, "compose.yaml"), password, "--json"}, cli.ExitOK, []string{`"env":["PASSWORD"]`, `"${KONTIKI_VAR_PASSWORD}"`}},
		{[]string{dir}, cli.ExitUsage, []string{"required variables are not set: PASSWORD (compose.yaml:2)"}},
		{[]string{dir, password, "--profile", "tools"}, cli.ExitUsage, []string{"admin:4000, web:3000", "--route"}},
		{[]string{dir, password, "--profile", "tools", "--route", "web"}, cli.ExitOK, []string{"publishes 4000/tcp", "host permissions privileged"}},
		{[]string{dir, password, "-f", "compose.yaml", "-f", "./compose.bad.yaml"}, cli.ExitUsage, []string{"compose.bad.yaml:3: services.web.gpus: not supported"}},
		{[]string{dir, "-f", "../compose.yaml"}, cli.ExitUsage, []string{"not a path in the source"}},
		{[]string{"../examples/compose"}, cli.ExitOK, []string{"routes / to port 8080", "runs once"}},
	} {
		code, out, problems := kontiki(t, append([]string{"config", "check"}, row.args...)...)
		if code != row.code || strings.Contains(out+problems, canary) {
			t.Errorf("%v: exit code %d:\n%s%s", row.args, code, out, problems)
		}
		for _, want := range row.want {
			if !strings.Contains(out+problems, want) {
				t.Errorf("%v: %q is missing from:\n%s%s", row.args, want, out, problems)
			}
		}
	}
}

func TestConfigCheckShowsTheBuildThatDeployWouldRun(t *testing.T) {
	dir := siteFolder(t, map[string]string{
		"compose.yaml": "services: {db: {image: postgres}}",
		"package.json": `{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}`,
		"index.html":   `<script type="module" src="/src/main.ts"></script>`,
	})
	code, out, problems := kontiki(t, "config", "check", dir)
	if all := out + problems; code != cli.ExitOK || !strings.Contains(all, "static site in dist") || !strings.Contains(all, "compose.yaml is not used") || strings.Contains(all, "SERVICE") {
		t.Errorf("exit code %d:\n%s", code, all)
	}
}

func TestConfigCheckShowsTheWarningsOfADockerfile(t *testing.T) {
	for name, compose := range map[string]string{"no compose file": "", "unused compose file": "services: {db: {image: postgres}}", "invalid compose file": "services: 1"} {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{"Dockerfile": "FROM node:24\nCOPY dist /app\nCMD node app.js", "app.js": "const uploadDir = 'uploads'"}
			want := []string{"exposes no port", "copies dist, which is not in the source", "no volume keeps uploads"}
			if compose != "" {
				files["compose.yaml"], want = compose, append(want, "compose.yaml is not used")
			}
			code, out, problems := kontiki(t, "config", "check", siteFolder(t, files))
			for _, text := range want {
				if code != cli.ExitOK || strings.Count(problems, text) != 1 {
					t.Errorf("exit code %d, want %q once in:\n%s%s", code, text, out, problems)
				}
			}
		})
	}
}

func TestConfigCheckShowsASiteErrorBesideAComposeFile(t *testing.T) {
	dir := siteFolder(t, map[string]string{"index.html": "<p>", "mail.php": "<?php", "compose.yaml": "services: {db: {image: postgres}}"})
	if _, out, problems := kontiki(t, "config", "check", dir); !strings.Contains(problems, "publishes the source code of mail.php") {
		t.Errorf("got:\n%s%s", out, problems)
	}
}

func TestConfigCheckShowsTheDockerfileBesideAComposeFile(t *testing.T) {
	dir := siteFolder(t, map[string]string{"Dockerfile": "FROM nginx", "compose.yaml": "services: {db: {image: postgres}}"})
	for flag, services := range map[string]bool{"--json=false": false, "-f=compose.yaml": true} {
		code, out, problems := kontiki(t, "config", "check", dir, flag)
		if code != cli.ExitOK || strings.Contains(out, "SERVICE") != services || strings.Contains(problems, "compose.yaml is not used") == services {
			t.Errorf("%s: exit code %d:\n%s%s", flag, code, out, problems)
		}
	}
	if _, out, _ := kontiki(t, "config", "check", dir, "--json"); !strings.Contains(out, `"kind":"image"`) || !strings.Contains(out, `"services":[`) {
		t.Errorf("got %s", out)
	}
}

func TestConfigCheckOmitsTheKindOfARefusedSource(t *testing.T) {
	for _, files := range []map[string]string{{"index.html": "<p>", "mail.php": "<?php"}, {"Dockerfile": "FORM a"}} {
		files["compose.yaml"] = "services: {db: {image: postgres}}"
		if code, out, _ := kontiki(t, "config", "check", siteFolder(t, files), "--json"); code != cli.ExitOK || strings.Contains(out, `"kind":`) || !strings.Contains(out, `"services":[`) {
			t.Errorf("%v: exit code %d: %s", files, code, out)
		}
	}
}
