package build

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/config/compose"
)

func TestSecretFilesAreMovedOutOfTheSourceArchive(t *testing.T) {
	var original bytes.Buffer
	w := tar.NewWriter(&original)
	for _, e := range []struct {
		name, content, link string
		kind                byte
	}{
		{name: "compose.yaml", content: `
services:
  web: {build: web, env_file: [web.env, web/built.env], secrets: [key, copy], environment: [FROM_DOTENV]}
  debug: {image: debug, profiles: [debug], env_file: [debug.env, missing.env]}
secrets: {key: {file: keys/key.bin}, copy: {file: keys/copy}, unused: {file: keys/unused}}`},
		{name: "debug.env", content: "DEBUG=hidden-5"}, {name: "keys/unused", content: "hidden-6"},
		{name: "web/Dockerfile", content: "FROM scratch"}, {name: "web/built.env", content: "BUILT=visible"},
		{name: ".env", content: "FROM_DOTENV=hidden-1"}, {name: "keys/key.bin", content: "hidden-2\x00\xff"},
		{name: "envs/production", content: "WEB=hidden-3"}, {name: "web.env", link: "envs/production", kind: tar.TypeSymlink},
		{name: "keys/first", content: "hidden-4"}, {name: "keys/copy", link: "shop/keys/first", kind: tar.TypeLink},
	} {
		if err := w.WriteHeader(&tar.Header{Typeflag: e.kind, Name: "shop/" + e.name, Linkname: e.link, Mode: 0o644, Size: int64(len(e.content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, e.content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	log, secrets, stored := composeCluster(t), plainSecrets{key: "k"}, []byte(nil)
	declare := func(archive []byte, variables map[string]string) agent.Declaration {
		t.Helper()
		name := filepath.Join(t.TempDir(), "source.tar")
		if err := os.WriteFile(name, archive, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), f, uploadOf(t, "", nil))
		if err != nil {
			t.Fatal(err)
		}
		declared, err := found.Declare(t.Context(), variables, secrets, func(ctx context.Context, r io.Reader) (held fsm.Held, err error) {
			if stored, err = io.ReadAll(r); err != nil {
				return held, err
			}
			return hashBlob(ctx, bytes.NewReader(stored))
		})
		if err != nil {
			t.Fatal(err)
		}
		return declared
	}

	first := declare(original.Bytes(), nil)
	if first.SealedSource == nil || len(first.SealedSource.Files) != 6 || first.SealedSource.Digest != first.Held[0].Digest || bytes.Contains(stored, []byte("hidden")) {
		t.Fatalf("sealed source %+v:\n%s", first.SealedSource, strings.ReplaceAll(string(stored), "\x00", ""))
	}
	if !slices.Contains(first.Warnings, compose.UnencryptedWarning("web/built.env")) {
		t.Errorf("warnings %q", first.Warnings)
	}

	// Building the stored source again, as a change of variables does, gives an unchanged service.
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), first.Services...)
	variables, _ := secrets.Env(t.Context(), first.SealedSource.Files)
	variables[compose.FileVariable(".env")] = "FROM_DOTENV=inherited"
	again := declare(stored, variables)
	before, _ := secrets.Env(t.Context(), first.Services[0].Spec.Env)
	after, _ := secrets.Env(t.Context(), again.Services[0].Spec.Env)
	if again.SealedSource != nil || !maps.Equal(before, after) || after["WEB"] != "hidden-3" || again.Services[0].Input != first.Services[0].Input {
		t.Errorf("variables %q, were %q; sealed again: %t", after, before, again.SealedSource != nil)
	}
}

func TestAPromotionMountsNoEnvFileOfTheOtherProject(t *testing.T) {
	own := map[string]string{compose.FileVariable(".env"): "DATABASE=of-production"}
	for name, c := range map[string]struct {
		service                 string
		variables               map[string]string
		mounted, warning, error string
	}{
		"file":               {service: "image: web, volumes: ['./.env:/app/.env:ro']", variables: own, mounted: "of-production"},
		"folder":             {service: "image: web, volumes: ['.:/app:ro']", variables: own, mounted: "of-production"},
		"file without own":   {service: "image: web, volumes: ['./.env:/app/.env:ro']", error: "no .env of its own"},
		"folder without own": {service: "image: web, volumes: ['.:/app:ro']", mounted: "services", warning: "no .env of its own"},
		"build context":      {service: "build: .", variables: own, warning: "an image may contain it"},
	} {
		t.Run(name, func(t *testing.T) {
			tree := treeOf(t, map[string]string{"compose.yaml": "services: {web: {" + c.service + "}}", ".env": "DATABASE=of-staging", "Dockerfile": "FROM scratch"})
			d := uploadOf(t, "", nil)
			d.Requested = []byte(`{"promoted":true,"compose":{"files":["compose.yaml"]}}`)
			d.Spec.Compose.Files = []string{"compose.yaml"}
			found, err := NewSources(t.TempDir(), composeCluster(t).State).Inspect(t.Context(), tree, d)
			if err != nil {
				t.Fatal(err)
			}
			var mounted bytes.Buffer
			declared, err := found.Declare(t.Context(), c.variables, plainSecrets{key: "k"}, func(ctx context.Context, r io.Reader) (fsm.Held, error) {
				return hashBlob(ctx, io.TeeReader(r, &mounted))
			})
			if (err != nil) != (c.error != "") || err != nil && !strings.Contains(err.Error(), c.error) {
				t.Fatalf("error %v, want %q", err, c.error)
			}
			if strings.Contains(mounted.String(), "of-staging") || !strings.Contains(mounted.String(), c.mounted) {
				t.Errorf("mounted %q", strings.ReplaceAll(mounted.String(), "\x00", ""))
			}
			if !strings.Contains(strings.Join(declared.Warnings, "\n"), c.warning) {
				t.Errorf("warnings %q, want %q", declared.Warnings, c.warning)
			}
		})
	}
}

func TestNoPasswordIsGeneratedForExistingData(t *testing.T) {
	log := composeCluster(t)
	log.Must(t, fsm.TrashAdd{Project: "p", Name: "data", Node: "n1", Reason: "found on the node"})
	declare := func(variables map[string]string) error {
		tree := treeOf(t, map[string]string{"compose.yaml": "services: {db: {image: db, environment: ['PASSWORD=$SERVICE_PASSWORD_DB'], volumes: ['data:/data']}}\nvolumes: {data: {}}"})
		found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), tree, uploadOf(t, "", nil))
		if err == nil {
			_, err = found.Declare(t.Context(), variables, plainSecrets{key: "k"}, hashBlob)
		}
		return err
	}
	if err := declare(nil); err != nil {
		t.Errorf("without data: %v", err)
	}
	log.Must(t, fsm.TrashRestore{Project: "p", IDs: []string{log.State().Trash()[0].ID}})
	if err := declare(nil); err == nil || !strings.Contains(err.Error(), "SERVICE_PASSWORD_DB") {
		t.Errorf("with data: %v", err)
	}
	if err := declare(map[string]string{"SERVICE_PASSWORD_DB": "original"}); err != nil {
		t.Errorf("with the password: %v", err)
	}
}

func TestNoPasswordIsGeneratedInPlaceOfALiveOne(t *testing.T) {
	const name = "SERVICE_PASSWORD_DB"
	template := "services: {db: {image: db, environment: ['PASSWORD=$" + name + "'], volumes: ['data:/data']}}\nvolumes: {data: {}}"
	for _, stored := range []bool{false, true} {
		log := composeCluster(t)
		first := declareIn(t, log, uploadOf(t, "", nil), map[string]string{"compose.yaml": template, ".env": name + "=original"}, nil)
		create := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "p", Create: true, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}, Nodes: []string{"n1"}}
		log.Must(t, create)
		log.Run(t, create.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
			if r.Artifact != nil && w.Parent == "" {
				if r.Artifact, r.Services, r.VariableUse = nil, first.Services, first.VariableUse; stored {
					r.Generated, _ = plainSecrets{key: "k"}.SealEnv(t.Context(), map[string]string{name: "generated"})
				}
			}
		})
		if stored {
			log.Must(t, fsm.ProjectEnv{Project: "p", Unset: []string{name}}) // a request for a new value
		}
		found, err := NewSources(t.TempDir(), log.State).Inspect(t.Context(), treeOf(t, map[string]string{"compose.yaml": template}), uploadOf(t, "", nil))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := found.Declare(t.Context(), nil, plainSecrets{key: "k"}, hashBlob); (err == nil) != stored || err != nil && !strings.Contains(err.Error(), name) {
			t.Errorf("stored in the project: %t, got %v", stored, err)
		}
	}
}
