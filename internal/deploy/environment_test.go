package deploy

import (
	"bytes"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestPreviewIsRefusedOnlyForAnotherEnvironmentsValues(t *testing.T) {
	variable := func(name string) func(*fsm.Spec) {
		return func(s *fsm.Spec) { s.Env[name] = fsm.Sealed{Key: "k1", Box: []byte("test")} }
	}
	for _, test := range []struct {
		environment, want string
		edit              func(*fsm.Spec)
	}{
		{"staging", "", func(s *fsm.Spec) { s.Container.Port = 81 }},
		{"", "", variable("NEW")},
		{"production", "", variable("URL")},
		{"", "variable URL", variable("URL")},
		{"staging", "variable DEBUG", variable("DEBUG")},
		{"staging", "build argument API", func(s *fsm.Spec) { s.Build.Args = map[string]string{"API": "test"} }},
		{"staging", "volume test", func(s *fsm.Spec) {
			s.Container.Volumes, s.Container.Overlap = []fsm.Volume{{Name: "test", Path: "/data"}}, true
		}},
	} {
		for _, compose := range []bool{false, true} {
			log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker})
			log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
			deploy := func(environment string, preview bool, edit func(*fsm.Spec)) *fsm.Deployment {
				b := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Environment: environment, Preview: preview, Spec: fsm.DefaultSpec(),
					Nodes: []string{"n1"}, Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}}
				web, spec := fsmtest.Service("web", b.ID), &b.Spec
				if compose {
					spec = &web.Spec
				}
				spec.Env = map[string]fsm.Sealed{"URL": {Key: "k1", Box: []byte("production")}}
				if !preview {
					spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
				}
				edit(spec)
				log.Must(t, b)
				return log.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
					if compose && w.Parent == "" && r.Artifact != nil {
						r.Artifact, r.Services = nil, []fsm.Service{web}
					}
				})
			}
			if compose && test.want == "volume test" {
				test.want = "" // the preview has a disposable copy, and the promotion checks the real name
			}
			deploy("production", false, func(*fsm.Spec) {})
			preview := deploy(test.environment, true, test.edit)
			err := CheckPreviewEnvironment(log.State(), preview, func(_ string, a, b fsm.Sealed) bool { return bytes.Equal(a.Box, b.Box) })
			if preview.Status != fsm.StatusPreview || (err == nil) != (test.want == "") || err != nil && !strings.HasSuffix(errs.From(err).Message, ": "+test.want) {
				t.Errorf("environment %q, compose %t, %s: got %v, want %q", test.environment, compose, preview.Status, err, test.want)
			}
		}
	}
}

func TestAChangeOfEnvironmentWarnsOfTheWebhook(t *testing.T) {
	for _, test := range []struct {
		hook    string
		request api.Deploy
		want    bool
	}{
		{"", api.Deploy{Environment: "production"}, true},
		{"staging", api.Deploy{Environment: "production"}, true},
		{"production", api.Deploy{Environment: "production"}, false},
		{"", api.Deploy{Environment: "production", Preview: true}, false},
		{"staging", api.Deploy{}, false}, // kontiki webhook set has warned
	} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker})
		log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
		log.Must(t, fsm.ProjectHook{Project: "shop", Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "k1", Box: []byte("sealed")},
			Git: fsm.Git{URL: "https://git.example.org/shop.git"}, Environment: test.hook}})
		create := fsm.DeploymentCreate{Project: "shop", Preview: test.request.Preview, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceUpload}}
		warnings := strings.Join(Warnings(NewDraft(log.State(), test.request, create, fsm.ArtifactImage, nil).Changes(log.State())), "\n")
		if strings.Contains(warnings, "the next git push replaces") != test.want {
			t.Errorf("with a webhook for %q, the warnings of %+v are %q", test.hook, test.request, warnings)
		}
	}
}
