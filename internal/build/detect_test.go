package build

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
	"kontiki/internal/detect"
	"kontiki/internal/engine"
)

func flaskTree(more map[string]string) map[string]string {
	tree := map[string]string{"requirements.txt": "flask", "Procfile": "web: gunicorn app:app\nrelease: flask db upgrade"}
	maps.Copy(tree, more)
	return tree
}

func TestOnlyNewSourcesGetAGeneratedDockerfile(t *testing.T) {
	vite := `{"scripts": {"build": "vite build"}}`
	for name, tt := range map[string]struct {
		files map[string]string
		want  string
	}{
		"application":            {flaskTree(nil), "image generated"},
		"Dockerfile":             {flaskTree(map[string]string{"Dockerfile": "FROM scratch"}), "image"},
		"opted in":               {flaskTree(map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": "build: {auto: true}"}), "image generated"},
		"site":                   {flaskTree(map[string]string{"index.html": "x"}), "static"},
		"unbuilt site":           {map[string]string{"index.html": `<script src="src/main.ts">`, "package.json": vite}, "static generated"},
		"compiled by the page":   {map[string]string{"index.html": `<script type="text/babel" src="app.jsx">`, "package.json": vite}, "static"},
		"unknown build output":   {map[string]string{"index.html": `<script src="main.ts">`, "package.json": `{"scripts": {"build": "tsc"}}`}, "unbuilt source of a bundler"},
		"subfolder":              {map[string]string{"kontiki.yaml": "build: api", "api/index.php": "x"}, "image generated"},
		"nothing to start":       {map[string]string{"package.json": "{}"}, "found a Node.js project, but no start command"},
		"unsupported":            {map[string]string{"mix.exs": "x"}, "No supported language or framework was detected (looked for package.json"},
		"auto with a Dockerfile": {map[string]string{"kontiki.yaml": "build: {auto: true, dockerfile: a}"}, "cannot be combined"},
	} {
		found, err := NewSources(t.TempDir(), composeCluster(t).State).Inspect(t.Context(), treeOf(t, tt.files), uploadOf(t, "", &api.Spec{}))
		got := string(found.Kind)
		if found.Generated != nil {
			if got += " generated"; found.Requires.Level != fsm.Level8 {
				t.Errorf("%s requires level %d", name, found.Requires.Level)
			}
		}
		if err == nil && got != tt.want || err != nil && !strings.Contains(errs.From(err).Message, tt.want) {
			t.Errorf("%s: got %q, %v; want %s", name, got, err, tt.want)
		}
	}
}

func TestGeneratedBuildGetsVariablesOnlyAsASecret(t *testing.T) {
	d := uploadOf(t, "", nil)
	d.ID = fsm.NewID()
	found, err := Sources{}.Inspect(t.Context(), treeOf(t, flaskTree(map[string]string{".dockerignore": "data\r\n*.txt\r\n!.env\r\n"})), d)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(found.Spec.Container.Release[0].Command, found.SetBy); got != "[/bin/sh -c exec flask db upgrade] map[release:procfile]" {
		t.Errorf("the release command is %s", got)
	}
	b := engine.Build{Secrets: map[string]string{"TOKEN": "hunter2"}}
	found.Generated.Configure(t.Context(), &b)
	var packed bytes.Buffer
	if err := b.Context(&packed); err != nil || bytes.Contains(packed.Bytes(), []byte("hunter2")) {
		t.Fatalf("the context is missing or has the secret: %v", err)
	}
	if got := fmt.Sprint(b.Secrets, b.Spec.Args); got != "map[kontiki.env:export TOKEN=hunter2\n] map[KONTIKI_DEPLOYMENT:"+d.ID+"]" {
		t.Errorf("the secrets and arguments are %s", got)
	}
	files := map[string]string{}
	for in := tar.NewReader(&packed); ; {
		h, err := in.Next()
		if err != nil {
			break
		}
		text, _ := io.ReadAll(in)
		files[h.Name] = string(text)
	}
	// The last matching pattern wins, so the source cannot include its .env again.
	if ignore := files[b.Spec.Dockerfile+".dockerignore"]; !strings.HasPrefix(ignore, "data\n*.txt\n!.env\n\n!requirements.txt\n") || !strings.Contains(ignore, "\n**/.env\n") ||
		!strings.Contains(ignore, "\n**/.git\n") || !strings.Contains(files[detect.DockerfileName], "FROM python:") {
		t.Errorf("the context has %q", files)
	}
}

func TestProcessesBecomeServices(t *testing.T) {
	log, tree := composeCluster(t), flaskTree(map[string]string{"Procfile": "worker: rq worker\nweb: gunicorn app:app\nrelease: flask db upgrade",
		"kontiki.yaml": "replicas: 2\njobs: {report: {command: flask report, triggers: {manual: true}}}"})
	describe := func(preview bool) (all []string, services []fsm.Service) {
		d := uploadOf(t, "", &api.Spec{})
		d.Preview = preview
		services = declareIn(t, log, d, tree, map[string]string{"A": "b"}).Services
		for _, s := range services {
			all = append(all, fmt.Sprintf("%s: %d replicas, port %d, %d release, after %d, %v", s.Name, s.Spec.Replicas, s.Spec.Container.Port, len(s.Spec.Container.Release),
				len(s.DependsOn), slices.Sorted(maps.Keys(s.Spec.Env))))
		}
		return all, services
	}
	const job = "report: 1 replicas, port 0, 0 release, after 0, [A]"
	got, services := describe(false)
	if want := []string{"web: 2 replicas, port 8080, 1 release, after 0, [A PORT]", "worker: 1 replicas, port 0, 0 release, after 1, [A]", job}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if got, _ := describe(true); !slices.Equal(got, []string{"web: 2 replicas, port 8080, 0 release, after 0, [A PORT]", job}) {
		t.Errorf("a preview has %q", got)
	}

	tree = flaskTree(map[string]string{"Procfile": "bot: python bot.py"})
	if got, _ := describe(false); !slices.Equal(got, []string{"bot: 1 replicas, port 0, 0 release, after 0, [A]"}) {
		t.Errorf("a worker without a web process is %q", got)
	}

	// A Procfile may replace its own services, but not those of a compose file.
	inspect := func() error {
		_, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, flaskTree(nil)), uploadOf(t, "", &api.Spec{}))
		return err
	}
	web := fsmtest.Service("web", "1")
	web.Spec.Build = services[0].Spec.Build
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), web)
	if err := inspect(); err != nil {
		t.Error(err)
	}
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "2"))
	if err := inspect(); err == nil || !strings.Contains(errs.From(err).Hint, "build.auto") {
		t.Errorf("the services of a compose file are replaced: %v", err)
	}
}

func TestOnlyANewProjectGetsAVolumeForSQLite(t *testing.T) {
	log, tree := composeCluster(t), map[string]string{"Gemfile": `gem "rails"`, "config/application.rb": "", "config/database.yml": "production:\n  database: storage/production.sqlite3"}
	inspect := func() string {
		found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, tree), uploadOf(t, "", &api.Spec{}))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(found.Notes, found.Warnings)
	}
	if got := inspect(); !strings.Contains(got, "a volume keeps the SQLite database in /app/storage") {
		t.Errorf("a new project has %s", got)
	}
	log.DeployImage(t, "p", "n1", fsm.DefaultSpec())
	if got := inspect(); !strings.Contains(got, "kontiki volume import p storage ~/p-app-storage.tar") {
		t.Errorf("a live project has %s", got)
	}
}

// Attached databases are neither Compose services nor an application, and a preview does not have the project's volumes.
func TestGeneratedVolumesFollowTheLiveApplication(t *testing.T) {
	tree := map[string]string{"Gemfile": "gem 'rails'\ngem 'sqlite3'", "config/application.rb": "", "config.ru": "", "storage/.keep": "",
		"config/database.yml": "production:\n  database: storage/production.sqlite3"}
	log := composeCluster(t)
	wantVolume := func(when, rebuilds string) {
		t.Helper()
		d := uploadOf(t, "", &api.Spec{})
		d.Rebuilds = rebuilds
		found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, tree), d)
		if err != nil || !strings.Contains(fmt.Sprint(found.Notes), "a volume keeps") {
			t.Fatalf("%s, the build has no volume: %q, %v", when, found.Warnings, err)
		}
	}
	db, err := attach.Define(attach.Options{Engine: fsm.EngineRedis})
	if err != nil {
		t.Fatal(err)
	}
	db.Spec.Env = map[string]fsm.Sealed{}
	for name := range db.Env {
		db.Spec.Env[name] = fsm.Sealed{Key: "k", Box: []byte("x")}
	}
	add := fsm.DatabaseAdd{ID: fsm.NewID(), Project: "p", Create: true,
		Database: fsm.DatabaseChange{Service: db.Service, Engine: db.Engine, Variable: db.Variable, Image: &fsm.Image{Reference: "docker.io/library/" + db.Image}, Spec: db.Spec}}
	log.Must(t, add)
	log.Run(t, add.ID, "n1", nil)
	wantVolume("with only a database", "")

	log = composeCluster(t)
	var preview string
	for _, isPreview := range []bool{false, true} {
		preview = fsm.NewID()
		log.Must(t, fsm.DeploymentCreate{ID: preview, Project: "p", Create: true, Preview: isPreview, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}})
		log.Run(t, preview, "n1", func(_ *fsm.Deployment, r *fsm.StepReport) {
			if r.Artifact != nil {
				r.Artifact.Image.Declares = fsm.Declared([]string{"/app/storage"})
			}
		})
	}
	wantVolume("when a preview is promoted", preview)
}

func TestOnlyApacheIsStoppedWithItsImagesSignal(t *testing.T) {
	tree := map[string]string{"index.php": "<?php", "Procfile": "web: apache2-foreground\nworker: php work.php"}
	signals := map[string]string{}
	for _, s := range declareIn(t, composeCluster(t), uploadOf(t, "", &api.Spec{}), tree, nil).Services {
		signals[s.Name] = s.Spec.Container.Options().StopSignal
	}
	if !maps.Equal(signals, map[string]string{"web": "", "worker": "SIGTERM"}) {
		t.Errorf("the signals are %q", signals)
	}
}

func TestJobsDoNotInheritApachesStopSignal(t *testing.T) {
	tree := map[string]string{"index.php": "x", "Procfile": "worker: php work.php", "kontiki.yaml": "jobs: {report: {command: php report.php, triggers: {manual: true}}}"}
	got := map[string]string{}
	for _, s := range declareIn(t, composeCluster(t), uploadOf(t, "", &api.Spec{}), tree, nil).Services {
		got[s.Name] = s.Spec.Container.Options().StopSignal
	}
	if want := map[string]string{"web": "", "worker": "SIGTERM", "report": "SIGTERM"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGeneratedBuildWarnsOfDataLossFirst(t *testing.T) {
	tree := flaskTree(map[string]string{"Procfile": "web: flask run", "app.py": "sqlite3.connect('shop.db')", "kontiki.yaml": "replicas: 2",
		"fly.toml": "[env]\nTITLE = 'shop'", "views.py": "app.config['UPLOAD_FOLDER'] = 'uploads'"})
	found, err := Sources{}.Inspect(t.Context(), treeOf(t, tree), uploadOf(t, "", &api.Spec{}))
	if w := found.Warnings; err != nil || len(w) < 3 || !strings.Contains(w[0], "SQLite") || !strings.Contains(w[1], "uploads") {
		t.Errorf("got %q, %v", w, err)
	}
}
