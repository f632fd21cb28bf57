package build

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
)

const restrictedProject = "access: {networks: [10.0.0.0/8]}\n"

func TestAnIgnoredProjectFileDoesNotMakeARepositoryPublic(t *testing.T) {
	testtier.Slow(t)
	dir := t.TempDir()
	for name, content := range map[string]string{"index.html": "x", "kontiki.yaml": restrictedProject, ".kontikiignore": "*.yaml\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"init", "-q"}, {"add", "-A"}, {"-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-q", "-m", "x"}} {
		if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	s := Sources{dir: t.TempDir(), rules: func() fsm.SourceRules { return fsm.SourceRules{Limit: 1 << 20, Local: true} }}
	for want, inherited := range map[string][]string{"would not get its access rules": nil, "its settings are not applied": {"10.0.0.0/8"}} {
		d, got := &fsm.Deployment{Project: "app"}, ""
		d.Requested, d.Spec.Edge.Access.Networks = []byte("{}"), inherited
		tree, err := s.Clone(t.Context(), d, fsm.Git{URL: dir}, credential.Credential{}, func(line string, _ int) { got += line })
		if err != nil {
			got = err.Error()
		} else {
			defer tree.Archive.Close()
		}
		if (err != nil) != (inherited == nil) || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnUnreadProjectFileInARepositoryIsReported(t *testing.T) {
	for _, requested := range []string{"", "{}"} {
		d := &fsm.Deployment{Source: fsm.Source{Type: fsm.SourceGit, Git: &fsm.Git{}, Format: "tar"}, Spec: fsm.DefaultSpec()}
		d.Requested = []byte(requested)
		found, err := Sources{}.Inspect(t.Context(), treeOf(t, map[string]string{"index.html": "x", "kontiki.yaml": restrictedProject}), d)
		if warned := strings.Contains(strings.Join(found.Warnings, "\n"), "does not get the access rules"); err != nil || warned != (requested == "") {
			t.Errorf("with the request %q, the warnings are %q: %v", requested, found.Warnings, err)
		}
	}
}

func TestAnEnvFileInABuildContextIsReported(t *testing.T) {
	const dockerfile, server = "FROM scratch\nCOPY . .\n", `{"scripts": {"start": "node server.js"}}`
	for name, c := range map[string]struct {
		files map[string]string
		want  int
	}{
		"Dockerfile":              {map[string]string{"Dockerfile": dockerfile}, 2},
		".dockerignore":           {map[string]string{"Dockerfile": dockerfile, ".dockerignore": ".env*"}, 1},
		"Dockerfile.dockerignore": {map[string]string{"Dockerfile": dockerfile, ".dockerignore": ".env*", "Dockerfile.dockerignore": "**/*env*"}, 0},
		".kontikiignore":          {map[string]string{"Dockerfile": dockerfile, ".kontikiignore": "config"}, 1},
		"another context":         {map[string]string{"api/Dockerfile": dockerfile, "kontiki.yaml": "build: {context: api}\n"}, 0},
		"its own context":         {map[string]string{"config/Dockerfile": dockerfile, ".dockerignore": "**/*.env", "kontiki.yaml": "build: {context: config}\n"}, 1},
		"generated":               {map[string]string{"package.json": server, "server.js": ""}, 1},
	} {
		c.files["kontiki.yaml"] += "environments: {live: {env_file: [./config/live.env, .env.live, absent.env]}}"
		c.files["config/live.env"], c.files[".env.live"] = "A=1", "B=1"
		d := &fsm.Deployment{Source: fsm.Source{Type: fsm.SourceUpload, Format: string(source.Tar)}, Spec: fsm.DefaultSpec()}
		d.Requested = []byte("{}")
		found, err := Sources{}.Inspect(t.Context(), treeOf(t, c.files), d)
		if got := strings.Count(strings.Join(found.Warnings, "\n"), "which is an env_file"); err != nil || got != c.want {
			t.Errorf("%s: the warnings are %q, want %d about an env_file: %v", name, found.Warnings, c.want, err)
		}
	}
}

func TestAnEnvFileInAServicesBuildContextIsReported(t *testing.T) {
	declared := declareIn(t, composeCluster(t), uploadOf(t, "", nil), map[string]string{
		"compose.yaml":   "services: {web: {build: web, ports: ['80:80']}}",
		"kontiki.yaml":   "environments: {live: {env_file: [web/live.env, outside.env]}}",
		"web/Dockerfile": "FROM scratch\nCOPY . .\n", "web/live.env": "A=1", "outside.env": "B=1",
	}, nil)
	if all := strings.Join(declared.Warnings, "\n"); !strings.Contains(all, "may contain web/live.env") || strings.Contains(all, "outside.env") {
		t.Errorf("the warnings are %q", declared.Warnings)
	}
}
