package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
)

const projectText = `project: shop
port: 8080
env:
  PASSWORD: ` + canary + `
  LEVEL: info
volumes: ["data:/data"]
environments:
  staging:
    project: shop-staging
    env: {LEVEL: debug}
  stable:
    image: nginx:1.27
`

func TestConfigCheck(t *testing.T) {
	dir := siteFolder(t, map[string]string{"kontiki.yaml": projectText})
	for _, row := range []struct {
		name string
		args []string
		code int
		says []string
	}{
		{"folder", []string{dir}, cli.ExitOK, []string{"shop", "8080", "LEVEL, PASSWORD", "data at /data", "can be deployed"}},
		{"file", []string{filepath.Join(dir, "kontiki.yaml")}, cli.ExitOK, []string{"8080"}},
		{"environment", []string{dir, "--environment", "staging"}, cli.ExitOK, []string{"shop-staging"}},
		{"image", []string{dir, "--environment", "stable"}, cli.ExitOK, []string{"nginx:1.27"}},
		{"as JSON", []string{dir, "--json"}, cli.ExitOK, []string{`"env":["LEVEL","PASSWORD"]`, `"port":8080`}},
		{"unknown environment", []string{dir, "--environment", "stagin"}, cli.ExitUsage, []string{"stagin", "staging", "next: "}},
		{"no file", []string{t.TempDir()}, cli.ExitUsage, []string{"nothing to deploy", "next: "}},
		{"missing file", []string{filepath.Join(dir, "x.yaml")}, cli.ExitUsage, []string{"no such file", "next: "}},
		{"unknown key", []string{clitest.WriteFile(t, "x.yaml", "port: 80\nprt: 90\n")}, cli.ExitUsage, []string{"x.yaml:2", "did you mean port?"}},
		{"bad port", []string{clitest.WriteFile(t, "y.yaml", "port: 70000\n")}, cli.ExitUsage, []string{"y.yaml:1", "65535"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			code, out, problems := kontiki(t, append([]string{"config", "check"}, row.args...)...)
			if code != row.code || strings.Contains(out+problems, canary) {
				t.Errorf("exit code %d:\n%s%s", code, out, problems)
			}
			for _, want := range row.says {
				if !strings.Contains(out+problems, want) {
					t.Errorf("%q is missing from:\n%s%s", want, out, problems)
				}
			}
		})
	}
}

// config check shows every setting, so that users can see that each was understood.
func TestConfigCheckShowsEverySetting(t *testing.T) {
	example, err := os.ReadFile("../kontiki.project.example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := siteFolder(t, map[string]string{"kontiki.yaml": string(example), "shop.env": "A=" + canary})
	code, out, problems := kontiki(t, "config", "check", dir)
	if code != cli.ExitOK || strings.Contains(out, canary) || strings.Contains(out, "$2a$") {
		t.Fatalf("exit code %d:\n%s%s", code, out, problems)
	}
	got := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "  ")
		got[name] = strings.TrimSpace(value)
	}
	for name, want := range map[string]string{"spa": "false", "not_found": "/errors/404.html", "limits.body": "100MiB", "limits.time": "1h0m0s", "https": "on", "hsts": "8760h0m0s",
		"domain_check": "/internal/domains", "protocol": "http1", "access": "team, 10.0.0.0/8, 2001:db8::/32", "resources.cpus": "1.5", "resources.memory": "512MiB", "health.path": "/healthz",
		"build.args": "EDITION", "tmpfs": "/tmp", "user": "1000:1000", "ulimits.nofile.soft": "65536", "rollback_window": "5m0s"} {
		if got[name] != want {
			t.Errorf("%s is shown as %q, want %q", name, got[name], want)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

func TestProjectFileMayEndInYml(t *testing.T) {
	dir := siteFolder(t, map[string]string{"index.html": "x", "kontiki.yml": "project: shop\nreplicas: 2\n"})
	if code, out, problems := kontiki(t, "config", "check", dir); code != cli.ExitOK || !strings.Contains(out, "shop") {
		t.Errorf("exit code %d: %s %s", code, out, problems)
	}
	both := siteFolder(t, map[string]string{"index.html": "x", "kontiki.yml": "project: a", "kontiki.yaml": "project: b"})
	if code, _, problems := kontiki(t, "config", "check", both); code != cli.ExitUsage || !strings.Contains(problems, "remove one of them") {
		t.Errorf("with both: exit code %d: %s", code, problems)
	}
}

// config.toml is a marker of Hugo, but other generators use that name too.
func TestConfigCheckRejectsAnUnsupportedGenerator(t *testing.T) {
	dir := siteFolder(t, map[string]string{"config.toml": `base_url = "https://example.com"`})
	if err := os.CopyFS(filepath.Join(dir, "content"), fstest.MapFS{"_index.md": {}}); err != nil {
		t.Fatal(err)
	}
	if code, out, problems := kontiki(t, "config", "check", dir); code != cli.ExitUsage || !strings.Contains(problems, "build the site and deploy its output folder (often public/)") {
		t.Errorf("exit code %d:\n%s%s", code, out, problems)
	}
}

// A build's output folder often has a .gitignore that lists all of its files.
func TestConfigCheckAcceptsAnIgnoredApplication(t *testing.T) {
	dir := siteFolder(t, map[string]string{".gitignore": "*", "package.json": `{"scripts": {"start": "node server.js"}}`, "server.js": ""})
	if code, out, problems := kontiki(t, "config", "check", dir); code != 0 {
		t.Errorf("exit code %d:\n%s%s", code, out, problems)
	}
}
