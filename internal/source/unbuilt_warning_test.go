package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/errs"
)

// surveys surveys the same tree as a directory and as an archive with a top-level directory, as code hosts create them.
func surveys(t *testing.T, tree map[string]string) map[string]Survey {
	t.Helper()
	dir := t.TempDir()
	var items []item
	for name, body := range tree {
		items = append(items, item{name: "app-main/" + name, body: body})
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	files, _, err := List(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	archive, err := SurveyArchive(t.Context(), asFile(t, tarOf(t, items...)), Tar, DefaultLimits)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]Survey{"folder": SurveyFolder(dir, files), "archive": archive}
}

func TestUnbuiltSiteIsDetected(t *testing.T) {
	const (
		vite  = `{"scripts": {"dev": "vite", "build": "vite build"}}`
		typed = `<div id=app></div><script type="module" src="/src/main.ts"></script>`
		plain = `<script type="module" src="/src/main.js"></script>`
	)
	for name, c := range map[string]struct {
		tree map[string]string
		want string // "" for no warning
	}{
		"vite":                        {map[string]string{"index.html": typed, "package.json": vite}, "index.html loads src/main.ts"},
		"built already":               {map[string]string{"index.html": typed, "package.json": vite, "dist/index.html": "x"}, "build: {output: dist}"},
		"plain scripts":               {map[string]string{"index.html": plain, "package.json": `{"scripts": {"build": "run-p check build-only", "build-only": "vite build"}}`}, "src/main.js"},
		"parcel":                      {map[string]string{"index.html": `<link rel=stylesheet href=style.scss>`, "package.json": `{"scripts": {"build": "parcel build index.html"}}`}, "style.scss"},
		"what the build has written":  {map[string]string{"index.html": `<script type="module" src="/assets/index-a1b2.js"></script>`, "package.json": vite}, ""},
		"only a linter":               {map[string]string{"index.html": plain, "package.json": `{"scripts": {"lint": "eslint src", "test": "vitest"}}`}, ""},
		"no scripts":                  {map[string]string{"index.html": typed, "package.json": `{"type": "module"}`}, ""},
		"a build beside the page":     {map[string]string{"index.html": `<script src="src/app.js"></script>`, "package.json": `{"scripts": {"build": "sass a.scss a.css"}}`}, ""},
		"another site's script":       {map[string]string{"index.html": `<script src="https://cdn.example.org/a.ts"></script>`, "package.json": vite}, ""},
		"a package.json that is none": {map[string]string{"index.html": typed, "package.json": "["}, ""},
		"no package.json":             {map[string]string{"index.html": typed}, ""},
	} {
		for from, s := range surveys(t, c.tree) {
			got := s.UnbuiltWarning("")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s, %s: %q", name, from, got)
			}
			if s.UnbuiltWarning("dist") != "" {
				t.Errorf("%s, %s: it warns of a site that build.output names", name, from)
			}
		}
	}
}

// Deploying a tree meant for another tool reports what was found and what to do, in the same words for every source.
func TestTreesOfOtherToolsAreNamed(t *testing.T) {
	for name, next := range map[string]string{
		"Procfile": "add a Dockerfile", "netlify.toml": "often dist",
		"vercel.json": "often dist", "fly.toml": "--image", "deno.json": "often dist", "main.go": "go mod init", "main.rb": "bundle init", "mix.exs": "add a Dockerfile", "mkdocs.yml": "often site/",
		"README.md": "build.output", "deno.jsonc": "often dist",
	} {
		for from, s := range surveys(t, map[string]string{name: "x", "src/a": "x"}) {
			_, err := s.Decide("", "")
			if e := errs.From(err); e == nil || e.Code != errs.NoIndex || !strings.Contains(e.Message, name) || !strings.Contains(e.Hint, next) ||
				strings.Contains(e.Message, "looked for") != (name == "README.md" || strings.HasPrefix(name, "main.")) {
				t.Errorf("%s, %s: %v", name, from, err)
			}
			if warned := s.Warnings("", ""); len(warned) != 1 || !strings.Contains(warned[0], name) || !strings.Contains(warned[0], next) {
				t.Errorf("%s, %s: it warns %q", name, from, warned)
			}
		}
	}
	for from, s := range surveys(t, map[string]string{"docker-compose.yml": "x", "Dockerfile": "FROM scratch"}) {
		if kind, err := s.Decide("", ""); kind != KindImage || err != nil || s.Warnings("", "") != nil {
			t.Errorf("a Dockerfile beside a Compose file, %s: %s, %v", from, kind, err)
		}
	}
}

func TestUnusedComposeNamesTheOverrideFile(t *testing.T) {
	got := UnusedCompose([]string{"compose.yaml", "compose.override.yaml"})
	if !strings.Contains(got, "-f compose.yaml -f compose.override.yaml") || !strings.Contains(got, "compose: [compose.yaml, compose.override.yaml]") {
		t.Errorf("got %q", got)
	}
}
