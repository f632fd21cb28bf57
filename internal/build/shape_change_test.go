package build

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func railsTree(more map[string]string) map[string]string {
	tree := map[string]string{"Gemfile": "gem 'rails'\ngem 'sqlite3'", "config/application.rb": "", "config.ru": "", "storage/.keep": "",
		"config/database.yml": "production:\n  database: storage/production.sqlite3"}
	maps.Copy(tree, more)
	return tree
}

// deployBuilt deploys a single container that is built from source. generated is its fsm.MetadataGenerated, if any.
func deployBuilt(t *testing.T, log *fsmtest.Log, spec fsm.Spec, generated string, imageVolumes ...string) {
	t.Helper()
	id := fsm.NewID()
	log.Must(t, fsm.DeploymentCreate{ID: id, Project: "p", Create: true, Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("1", 64), Size: 5, Format: "tar"}})
	log.Run(t, id, "n1", func(_ *fsm.Deployment, r *fsm.StepReport) {
		if r.Artifact != nil {
			r.Artifact.Image.Declares, r.Metadata = fsm.Declared(imageVolumes), map[string]string{fsm.MetadataGenerated: generated}
		}
	})
}

func withStorage() fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "storage", Path: "/app/storage"}}
	return spec
}

// inspectPush returns how a tree is deployed, followed by the warnings and notes, or the error and its hint.
func inspectPush(t *testing.T, log *fsmtest.Log, tree map[string]string, requested api.Spec) string {
	t.Helper()
	found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, tree), uploadOf(t, "", &requested))
	kind := "Dockerfile"
	switch {
	case err != nil:
		return "error: " + errs.From(err).Message + "; " + errs.From(err).Hint
	case found.Declare != nil:
		kind = "services"
	case found.Generated != nil:
		kind = "generated"
	}
	return fmt.Sprint(kind, ": ", found.Warnings, found.Notes)
}

func wantInspection(t *testing.T, name, got, kind, says string) {
	t.Helper()
	if !strings.HasPrefix(got, kind+": ") || !strings.Contains(got, says) {
		t.Errorf("%s: got %s; want %s with %q", name, got, kind, says)
	}
}

func TestADockerfileDoesNotLeaveAVolumeBehind(t *testing.T) {
	const rails, nothing = "FROM ruby AS base\nWORKDIR /rails\nFROM base\nUSER 1000:1000\n", "[] []"
	for name, tt := range map[string]struct{ generated, dockerfile, path, kind, says string }{
		"moved":          {"true", rails, "/app/storage", "error", `["storage:/rails/storage"]. The files of a generated build belong to 10001`},
		"new path":       {"true", rails, "/rails/storage", "Dockerfile", nothing},
		"confirmed":      {"true", rails + "VOLUME /app/storage", "/app/storage", "Dockerfile", nothing},
		"in a variable":  {"true", rails + "ENV DB=sqlite3:///app/storage/a.db", "/app/storage", "Dockerfile", nothing},
		"same directory": {"true", "FROM ruby\nWORKDIR /app", "/app/storage", "Dockerfile", nothing},
		"uncertain":      {"true", "FROM ruby\nWORKDIR $HOME", "/app/storage", "Dockerfile", "may start without"},
		"not generated":  {"false", rails, "/app/storage", "Dockerfile", nothing},
		"not recorded":   {"", rails, "/app/storage", "Dockerfile", "may start without"},
	} {
		log, restart := composeCluster(t), fsm.NewID()
		deployBuilt(t, log, withStorage(), tt.generated)
		log.Must(t, fsm.ProjectRestart{ID: restart, Project: "p"})
		log.Run(t, restart, "n1", nil)
		tree := railsTree(map[string]string{"Dockerfile": tt.dockerfile, "kontiki.yaml": `volumes: ["storage:` + tt.path + `"]`})
		wantInspection(t, name, inspectPush(t, log, tree, api.Spec{}), tt.kind, tt.says)
	}
}

func TestAComposeFileReplacesAGeneratedBuildOnlyOnRequest(t *testing.T) {
	tree := railsTree(map[string]string{"compose.yaml": "services: {web: {image: ruby, volumes: ['.:/app']}}", "kontiki.yaml": `volumes: ["storage:/app/storage"]`})
	selected := api.Spec{Compose: &fsm.ComposeOptions{Files: []string{"compose.yaml"}}}
	for name, tt := range map[string]struct {
		generated  string
		requested  api.Spec
		kind, says string
	}{
		"push":            {"true", api.Spec{}, "generated", "-f compose.yaml"},
		"packed by a CLI": {"true", api.Spec{Compose: &fsm.ComposeOptions{}}, "error", "-f compose.yaml"},
		"not recorded":    {"", api.Spec{}, "error", "build.auto"},
		"selected":        {"true", selected, "services", ""},
		"was Dockerfile":  {"false", api.Spec{}, "services", ""},
	} {
		log := composeCluster(t)
		deployBuilt(t, log, withStorage(), tt.generated)
		wantInspection(t, name, inspectPush(t, log, tree, tt.requested), tt.kind, tt.says)
	}
	log := composeCluster(t)
	deployBuilt(t, log, withStorage(), "true")
	if got := fmt.Sprint(declareIn(t, log, uploadOf(t, "", &selected), tree, nil).Warnings); !strings.Contains(got, "unmount volume storage") {
		t.Errorf("the services warn of %s", got)
	}
}

func TestAnAutomaticVolumeIsMountedAgain(t *testing.T) {
	log, fresh := composeCluster(t), fsm.DefaultSpec()
	deployBuilt(t, log, fsm.DefaultSpec(), "true", "/app/storage")
	for _, setting := range []string{"replicas: 2", "image_volumes: fresh"} {
		wantInspection(t, setting, inspectPush(t, log, railsTree(map[string]string{"kontiki.yaml": setting}), api.Spec{}), "generated", "unmount the image volume at /app/storage")
	}
	wantInspection(t, "unchanged", inspectPush(t, log, railsTree(nil), api.Spec{}), "generated", ": [] [")
	fresh.Container.ImageVolumes = fsm.ImageVolumesFresh
	deployBuilt(t, log, fresh, "true")
	wantInspection(t, "reverted", inspectPush(t, log, railsTree(nil), api.Spec{}), "generated", "a volume keeps the SQLite database")
}

func TestAPushWarnsOfTheProcessesThatItRemoves(t *testing.T) {
	log, web, worker := composeCluster(t), fsmtest.Service("web", "1"), fsmtest.Service("worker", "1")
	web.Spec.Build.Auto, worker.Spec.Build.Auto = true, true
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), web, worker)
	wantInspection(t, "one container", inspectPush(t, log, flaskTree(nil), api.Spec{}), "generated", "remove service worker")
	tree := map[string]string{"kontiki.yaml": "build: api", "api/index.php": "x", "Procfile": "worker: php work.php"}
	wantInspection(t, "subfolder", inspectPush(t, log, tree, api.Spec{}), "generated", "the Procfile in the root is ignored")
}
