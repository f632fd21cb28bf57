package source

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"kontiki/errs"
)

// generatorOutputs maps the configuration file of a site generator to the folder that it writes by default.
var generatorOutputs = map[string]string{"_config.yml": "_site", "mkdocs.yml": "site", "conf.py": "_build/html", "book.toml": "book", "content/_index.md": "public"}

// otherTools maps the marker files of other tools to an explanation and a hint, for trees that cannot be deployed. The
// first match wins.
var otherTools = []struct {
	files      []string
	what, next string
}{
	{[]string{"netlify.toml", "vercel.json", "firebase.json", "wrangler.toml", "amplify.yml"}, "configures another hosting platform and is not supported", ""},
	{[]string{"app.json", "heroku.yml", "project.toml", "nixpacks.toml", "railway.json", "railway.toml"}, "configures another hosting platform and is not supported",
		"add a Dockerfile that builds the application and starts it with the same command"},
	{[]string{"fly.toml", "render.yaml", "captain-definition", "Chart.yaml", "kustomization.yaml"}, "configures another hosting platform and is not supported",
		"add a Dockerfile, or deploy the image named in that file with kontiki deploy --image"},
	{slices.Sorted(maps.Keys(generatorOutputs)), "suggests that this site must be built first", ""},
	{[]string{"deno.json", "deno.jsonc"}, "suggests that this application or site must be built first", ""},
	{[]string{"Procfile", "mix.exs", "Package.swift"}, "suggests that this is an application, which requires a Dockerfile", "add a Dockerfile that builds and starts the application"},
}

// nothing returns the error for a tree that has nothing to deploy.
func (s Survey) nothing() error {
	for _, known := range otherTools {
		for _, name := range known.files {
			if !s.has(path.Join(s.Root, name)) {
				continue
			}
			next := known.next
			if next == "" {
				next = s.builtSite(generatorOutputs[name]) + ". Alternatively, add a Dockerfile that builds and serves the site"
			}
			return errs.New(errs.NoIndex, "nothing to deploy: no %s or %s was found. The file %s %s", defaultDockerfile, indexFile, name, known.what).WithHint("%s", next)
		}
	}
	module := ""
	has := func(name string) bool { return s.has(path.Join(s.Root, name)) }
	if has("main.go") && !has("go.mod") {
		module = ". For a Go program, create go.mod with go mod init and go mod tidy"
	} else if slices.ContainsFunc([]string{"config.ru", "app.rb", "main.rb", "server.rb"}, has) && !has("Gemfile") {
		module = ". For a Ruby application, create a Gemfile with bundle init, and run bundle add with puma, rackup and the gems that the code requires"
	}
	return errs.New(errs.NoIndex, "nothing to deploy: looked for %s and %s %s", defaultDockerfile, indexFile, s.found()).
		WithHint("add one of these files, or edit %s and set build.dockerfile (the Dockerfile's path) or build.output (the site's directory)%s", ProjectFile, module)
}

// Warnings returns the problems that can be detected before a folder is uploaded: there is nothing to deploy, or the
// result would not work.
func (s Survey) Warnings(dockerfile, output string) []string {
	kind, err := s.Decide(dockerfile, output)
	if err != nil {
		e := errs.From(err)
		return []string{fmt.Sprintf("%s: %s", e.Message, e.Hint)}
	}
	if said := s.UnbuiltWarning(output); kind == KindSite && said != "" {
		return []string{said}
	}
	return nil
}
