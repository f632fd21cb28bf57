package agent

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// A build sends the credential named in its spec (or the project file) to the registry of its base images, and never
// logs the secret. A credential of another type is not sent anywhere.
func TestABuildShowsItsCredential(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		for name, kind := range map[string]fsm.CredentialKind{"base": fsm.CredentialRegistry, "forge": fsm.CredentialGit} {
			s.must(fsm.CredentialSet{Name: name, Type: kind, Server: "example.org", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
		}
		with := func(name string) {
			spec := appSpec()
			spec.Build.Credential = name
			s.disk.set(func() {
				s.disk.found, s.disk.told = Inspection{Kind: fsm.ArtifactImage, Spec: &spec}, []string{"logged in with hunter2-base"}
			})
		}
		from := func(n int) {
			s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Create: true, Spec: appSpec(), Source: ofGit(), Requested: []byte("{}")})
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
			pass(time.Second)
		}
		with("base")
		from(1)
		s.want(1, fsm.StatusActive)
		s.wantLog(1, fsm.PhaseBuilding, "logged in with ***")
		if shown := s.disk.shown["build"]; shown.Secret != "hunter2-base" || strings.Contains(s.logOf(1, fsm.PhaseBuilding), "hunter2") {
			t.Errorf("shown is %+v, and said:\n%s", shown, s.logOf(1, fsm.PhaseBuilding))
		}
		for n, name := range map[int]string{2: "forge", 3: "nothing"} {
			with(name)
			from(n)
			if f := s.failed(n, map[int]errs.Code{2: errs.Invalid, 3: errs.NotFound}[n]); f.Hint == "" || f.Transient {
				t.Errorf("%s: %+v", name, f)
			}
			s.must(fsm.DeploymentCancel{ID: id(n)})
			pass(time.Second)
		}
		if n := s.disk.count("Images.Build"); n != 1 {
			t.Errorf("there were %d builds", n)
		}
	})
}

// A credential is not used if the project has lost access to it in the meantime.
func TestCredentialNoLongerAllowedIsNotUsed(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.must(fsm.CredentialSet{Name: "reg", Type: fsm.CredentialRegistry, Server: "docker.io", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
		reference, _ := s.version(1, false)
		src := ofImage(reference)
		src.Image.Credential = "reg"
		s.must(fsm.DeploymentCreate{ID: id(1), Project: "shop", Create: true, Spec: appSpec(), Source: src, Requested: []byte("{}")})
		s.must(fsm.CredentialAllow{Name: "reg", Projects: []string{"docs"}})
		s.must(fsm.DeploymentStart{ID: id(1), Builder: "n1", Targets: []string{"n1"}})
		pass(time.Second)
		if f := s.failed(1, errs.Policy); f.Hint == "" || f.Transient || s.disk.count("Secrets.Credential") != 0 {
			t.Errorf("%+v, and the secret was opened %d times", f, s.disk.count("Secrets.Credential"))
		}
	})
}

// During a rolling upgrade, old and new nodes treat a tree with symbolic links the same way.
func TestATreeWithLinksWaitsForTheUpgrade(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() {
			s.disk.found = Inspection{Kind: fsm.ArtifactImage, Requires: RequiredLevel{What: "symbolic links", Level: fsm.Level3}}
		})
		from := func(n int) {
			s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Create: true, Spec: appSpec(), Source: ofGit()})
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
			pass(time.Second)
		}
		from(1)
		if f := s.failed(1, errs.UpgradePending); !strings.Contains(f.Hint, "symbolic links") {
			t.Errorf("it says %+v", f)
		}
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		s.must(fsm.ClusterLevel{Level: fsm.Level3})
		from(2)
		s.want(2, fsm.StatusActive)
	})
}

// A site's manifest includes file times once the cluster reaches the level that supports them. The times are derived
// using the live deployment's manifest.
func TestManifestTimesRequireTheirLevel(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		seen := Manifest{Encoded: []byte("plain"), Dated: func(before Blob, made time.Time) []byte {
			text := []byte("none")
			if before != nil {
				text, _ = io.ReadAll(before)
			}
			return fmt.Appendf(nil, "after %s in %d", text, made.Year())
		}}
		s.disk.set(func() { s.disk.found.Site = &seen })
		year := time.Now().Year()
		for n, want := range []string{1: "plain", 2: fmt.Sprintf("after plain in %d", year), 3: fmt.Sprintf("after after plain in %d in %d", year, year)} {
			if n == 0 {
				continue
			}
			if n == 2 {
				s.must(fsm.ClusterLevel{Level: fsm.Level4})
			}
			s.create(n, "shop", ofGit(), fsm.DefaultSpec())
			if d := s.want(n, fsm.StatusActive); d.Artifact.Manifest != digestOf([]byte(want)) {
				t.Errorf("number %d has another manifest than %q", n, want)
			}
		}
	})
}

// A site's rules apply only to deployments built at or above the level that supports them. Older ones are served as
// before.
func TestSiteRulesRequireTheirLevel(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.found.Site = &Manifest{Encoded: []byte("manifest"), Rules: true} })
		s.create(1, "shop", ofGit(), fsm.DefaultSpec())
		if d := s.want(1, fsm.StatusActive); d.Artifact.Rules {
			t.Error("they count below it")
		}
		s.must(fsm.ClusterLevel{Level: fsm.Level5})
		s.create(2, "shop", ofGit(), fsm.DefaultSpec())
		if d := s.want(2, fsm.StatusActive); !d.Artifact.Rules {
			t.Error("they do not count")
		}
	})
}

// Warnings about a source appear in the step's log and are stored with the deployment, where clients can read them.
func TestWarningsGoWithTheDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.found.Warnings = []string{"one", strings.Repeat("ü", 2000)} })
		s.create(1, "shop", ofGit(), fsm.DefaultSpec())
		d := s.want(1, fsm.StatusActive)
		if said := d.Warnings(); len(said) != 2 || said[0] != "one" || !strings.HasPrefix(said[1], "ü") || d.PhaseMetadata["files"] == "" {
			t.Errorf("the deployment has %v", d.PhaseMetadata)
		}
		s.wantLog(1, fsm.PhaseBuilding, "warning: one")

		s.disk.failing("Sites.Manifest", 100, errs.New(errs.Invalid, "the build failed"))
		s.create(2, "shop", ofGit(), fsm.DefaultSpec())
		if s.failed(2, errs.Invalid); len(s.get(2).Warnings()) != 2 {
			t.Errorf("the failed deployment has %v", s.get(2).PhaseMetadata)
		}
	})
}

// The engine is told whether it builds a fork, and whether any deployment needs the shared bridge.
func TestForkBuildsAreMarked(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		commit := strings.Repeat("a", 40)
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.must(fsm.ProjectCreate{Name: "app"})
		s.must(fsm.ProjectHook{Project: "app", Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "key-1", Box: []byte("sealed")}, Git: *ofGit().Git}})
		s.must(fsm.PreviewsEnable{Project: "app"})
		s.disk.set(func() { s.disk.found = Inspection{Kind: fsm.ArtifactImage} })
		s.disk.on(refusing("Images.Save", func() bool { return true })) // the test needs only the builds
		build := func(n int, fork, bridgeInUse bool) {
			t.Helper()
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
			pass(time.Second)
			s.disk.set(func() {
				if b := s.disk.lastBuild; b.Deployment != id(n) || b.Fork != fork || b.BridgeInUse != bridgeInUse {
					t.Errorf("deployment %d: the last build is %+v", n, b)
				}
			})
			s.must(fsm.DeploymentCancel{ID: id(n)})
			pass(time.Second)
		}
		open := func(n, number int, fork bool) {
			s.must(fsm.PullRequestUpdate{ID: id(n), Project: "app", Info: fsm.PullRequestInfo{Provider: fsm.GitHub, Number: number, Commit: commit, Fork: fork, UpdatedAt: 1}})
		}
		open(1, 7, true)
		s.must(fsm.PreviewDeploy{ID: id(1), Project: "app", Number: 7, Commit: commit, Approve: true})
		build(1, true, false)

		reference, _ := s.version(2, false)
		s.must(fsm.DeploymentCreate{ID: id(2), Project: "shop", Create: true, Spec: appSpec(), Source: ofImage(reference)}) // stays queued
		s.must(fsm.PreviewDeploy{ID: id(3), Project: "app", Number: 7, Commit: commit})
		build(3, true, true)
		open(4, 8, false)
		build(4, false, false)
		s.must(fsm.DeploymentCreate{ID: id(5), Project: "app", Spec: appSpec(), Source: ofGit()})
		build(5, false, false)
		if !s.f.State().IsForkPreview("pr9--app") {
			t.Error("an unknown pull request is trusted")
		}
	})
}

func TestABuildRecordsWhetherItIsGenerated(t *testing.T) {
	for want, generated := range map[string]*Generated{"false": nil, "true": {Configure: func(context.Context, *engine.Build) {}}} {
		onStage(t, nil, func(s *stage) {
			s.disk.set(func() { s.disk.found = Inspection{Kind: fsm.ArtifactImage, Generated: generated} })
			s.must(fsm.DeploymentCreate{ID: id(1), Project: "shop", Create: true, Spec: appSpec(), Source: ofGit()})
			s.must(fsm.DeploymentStart{ID: id(1), Builder: "n1", Targets: []string{"n1"}})
			pass(time.Second)
			if got := s.want(1, fsm.StatusActive).PhaseMetadata[fsm.MetadataGenerated]; got != want {
				t.Errorf("got %q, want %s", got, want)
			}
		})
	}
}
