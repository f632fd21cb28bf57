package build

import (
	"maps"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAmbiguousSourcesRequireASettingOrKeepTheLiveKind(t *testing.T) {
	type tree = map[string]string
	with := func(base tree, name, text string) tree {
		all := maps.Clone(base)
		all[name] = text
		return all
	}
	php := tree{"index.html": `<form action="send.php">`, "send.php": "<?php"}
	next := tree{"package.json": `{"scripts": {"start": "next start"}, "dependencies": {"next": "15"}}`, "compose.yaml": "services: {db: {image: postgres}}"}
	docker := tree{"Dockerfile": "FROM scratch", "Procfile": "web: a\nworker: b\nrelease: c"}
	for name, tt := range map[string]struct {
		files      tree
		live       fsm.ShapeKind
		want, says string
	}{
		"server code":            {php, "", "error", "--build-output ."},
		"server code, built":     {with(php, "kontiki.yaml", "build: {auto: true}"), "", "image generated", ""},
		"server code, published": {with(php, "kontiki.yaml", "build: {output: .}"), "", "static", ""},
		"server code, ignored":   {with(php, ".kontikiignore", "*.php"), "", "static", ""},
		"live site":              {php, fsm.ShapeFiles, "static", "publishes the source code of send.php"},
		"live application":       {php, fsm.ShapeBuilt, "image generated", "the live deployment was built too"},
		"nothing to build":       {tree{"index.html": "---\n---"}, fsm.ShapeBuilt, "error", "add a Gemfile"},
		"in one folder":          {tree{"app/index.html": "x", "app/app.py": "import flask"}, "", "error", "app.py"},

		"development compose file": {next, "", "error", "Next.js"},
		"requested compose file":   {with(next, "kontiki.yaml", "compose: compose.yaml"), "", "services", ""},
		"mounted application":      {with(next, "compose.yaml", "services: {web: {image: node, volumes: ['.:/app']}}"), "", "services", ""},
		"compose file and tools":   {with(next, "package.json", "{}"), "", "services", ""},
		"live services":            {next, fsm.ShapeCompose, "services", "does not run"},
		"added compose file":       {next, fsm.ShapeBuilt, "image generated", "the live deployment was built too"},

		"Procfile":          {docker, "", "image", "ignored: web, worker, release."},
		"repeated command":  {with(docker, "Dockerfile", "FROM scratch\nCMD a"), "", "image", "ignored: worker, release."},
		"replaced Procfile": {with(docker, "kontiki.yaml", "command: a\nrelease: c"), "", "image", "ignored: worker."},
	} {
		found, err := Sources{live: fsm.Shape{Kind: tt.live}}.Inspect(t.Context(), treeOf(t, tt.files), uploadOf(t, "", &api.Spec{}))
		got, said := string(found.Kind), strings.Join(found.Warnings, "\n")
		switch {
		case err != nil:
			got, said = "error", errs.From(err).Message+errs.From(err).Hint
		case found.Declare != nil:
			got = "services"
		case found.Generated != nil:
			got += " generated"
		}
		if got != tt.want || !strings.Contains(said, tt.says) || tt.says == "" && said != "" {
			t.Errorf("%s: got %s, %q; want %s, %q", name, got, said, tt.want, tt.says)
		}
	}
}

func TestBrokenComposeFileSuggestsTheApplication(t *testing.T) {
	tree := flaskTree(map[string]string{"compose.yaml": "services: {app: {build: vendor/runtime}}"})
	if err := CheckArchive(t.Context(), treeOf(t, tree), api.Deploy{}, fsm.Shape{}); err == nil || !strings.Contains(errs.From(err).Hint, "--build-auto") {
		t.Errorf("got %v", err)
	}
}

func TestLiveProjectKeepsAPrivateRoute(t *testing.T) {
	log, search := composeCluster(t), fsmtest.Service("search", "1", fsm.Route{})
	search.Spec.Container.Port = 7700
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), search)
	tree := map[string]string{"compose.yaml": "services: {app: {image: a, ports: ['127.0.0.1:3000:3000']}, search: {image: b, expose: [7700]}}"}
	got := declareIn(t, log, uploadOf(t, "", &api.Spec{}), tree, nil)
	if s := got.Services[1]; len(s.Routes) != 1 || s.RouteInferred || !strings.Contains(strings.Join(got.Warnings, "\n"), "search:7700 stays public") {
		t.Errorf("got %+v, %q", s.ServiceConfig, got.Warnings)
	}
}
