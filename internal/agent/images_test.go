package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

func TestImageDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withEnv)
		d := s.want(1, fsm.StatusActive)
		_, ref := s.version(1, false)
		_, digest, _ := strings.Cut(ref.Reference, "@")
		if diff := gocmp.Diff(&fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 1000, Image: &ref}, d.Artifact); diff != "" {
			t.Errorf("artifact:\n%s", diff)
		}
		if d.Source.Image.Digest != digest || d.PhaseMetadata["image_digest"] != digest || d.PhaseMetadata["image"] != ref.ID {
			t.Errorf("source %+v, metadata %v", d.Source.Image, d.PhaseMetadata)
		}
		want := fsm.Instance{Node: "n1", Endpoint: "127.0.0.1:4711", Container: "c-" + id(1)}
		if diff := gocmp.Diff([]fsm.Instance{want}, d.Instances, cmpopts.IgnoreFields(fsm.Instance{}, "PlacedAt", "PlacedIndex", "Condition")); diff != "" {
			t.Errorf("instances:\n%s", diff)
		}
		s.wantDisk("container shop/"+id(1), "image "+ref.ID)
		s.wantLog(1, fsm.PhasePullingSource, ref.ID)
		s.wantLog(1, fsm.PhasePullingSource, digest)
		if env := peek(s.disk, s.disk.containers, "shop/"+id(1)).env; env["PASSWORD"] != "hunter2" {
			t.Errorf("environment %v", env)
		}
		s.wantInventory(whole(1, "shop"))
		if n := s.disk.count("Blobs.Put") + s.disk.count("Sites.EnsureCurrent") + s.disk.count("SiteServers.EnsureServer"); n != 0 {
			t.Errorf("%d calls that are for other sources", n)
		}
	})
}

func TestAMovedTagReachesAServiceWithDataOnlyOnRequest(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, old := s.version(1, false)
		_, newer := s.version(2, false)
		s.create(1, "shop", ofImage(reference), appSpec(withVolume))
		s.want(1, fsm.StatusActive)
		s.disk.set(func() { // as on a builder that has never pulled the tag
			s.disk.registry[reference] = newer
			clear(s.disk.names)
		})
		s.create(2, "shop", ofImage(reference), appSpec(withVolume, withEnv))
		if got := s.want(2, fsm.StatusActive).Artifact.Image.ID; got != old.ID {
			t.Errorf("a new variable changed the image to %s", got)
		}
		always := ofImage(reference)
		always.Image.Pull = fsm.PullAlways
		s.create(3, "shop", always, appSpec(withVolume))
		if got := s.want(3, fsm.StatusActive).Artifact.Image.ID; got != newer.ID {
			t.Errorf("--pull always kept the image %s", got)
		}
	})
}

func TestASingleContainerWithDataTakesOnlyANewerImageOfTheOperator(t *testing.T) {
	built := time.Unix(1_700_000_000, 0)
	for name, tt := range map[string]struct {
		local engine.Provenance
		taken bool
	}{
		"docker pull":               {engine.Provenance{Tagged: true, Created: built.Add(time.Hour)}, true},
		"an old tag of the host":    {engine.Provenance{Tagged: true, Created: built.Add(-time.Hour)}, false},
		"pulled by another project": {engine.Provenance{Managed: true, Created: built.Add(time.Hour)}, false},
	} {
		onStage(t, nil, func(s *stage) {
			reference, live := s.version(1, false)
			_, other := s.version(2, false)
			s.create(1, "shop", ofImage(reference), appSpec(withVolume))
			s.want(1, fsm.StatusActive)
			s.disk.set(func() {
				s.disk.names[reference], s.disk.images[other.ID] = other, true
				s.disk.provenance = map[string]engine.Provenance{live.ID: {Created: built}, other.ID: tt.local}
			})
			s.create(2, "shop", ofImage(reference), appSpec(withVolume, withEnv))
			if got := s.want(2, fsm.StatusActive).Artifact.Image.ID; (got == other.ID) != tt.taken {
				t.Errorf("%s: the deployment has the image %s", name, got)
			}
		})
	}
}

// An image that no registry has is saved once, and not again while an earlier deployment has it stored.
func TestImageOfThisEngineIsSavedOnce(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, ref := s.version(1, true)
		for n := 1; n <= 2; n++ {
			s.create(n, "shop", ofImage(reference), appSpec())
			d := s.want(n, fsm.StatusActive)
			if d.Artifact.Content != digestOf([]byte("saved "+ref.ID)) || d.Artifact.Format != fsm.FormatImage || d.Source.Image.Digest != "" {
				t.Errorf("artifact %+v, source %+v", d.Artifact, d.Source.Image)
			}
		}
		if n := s.disk.count("Images.Save"); n != 1 {
			t.Errorf("it was saved %d times", n)
		}
		s.wantLog(2, fsm.PhasePullingSource, "the image is already stored as ")
		s.create(3, "other", ofImage(reference), appSpec())
		s.want(3, fsm.StatusActive)
		if n := s.disk.count("Images.Save"); n != 2 {
			t.Errorf("it was saved %d times", n)
		}
	})
}

func TestDamagedImageIsSavedAgain(t *testing.T) {
	for name, damage := range map[string]func(*disk, string){
		"damaged": func(d *disk, digest string) { d.damaged[digest] = true },
		"missing": func(d *disk, digest string) { delete(d.blobs, digest) },
	} {
		onStage(t, nil, func(s *stage) {
			reference, _ := s.version(1, true)
			s.create(1, "shop", ofImage(reference), appSpec())
			digest := s.want(1, fsm.StatusActive).Artifact.Content
			s.disk.set(func() { damage(s.disk, digest) })
			s.create(2, "shop", ofImage(reference), appSpec())
			s.want(2, fsm.StatusActive)
			if n := s.disk.count("Images.Save"); n != 2 {
				t.Errorf("%s: the image was saved %d times, want 2", name, n)
			}
		})
	}
}

func TestImageOfAnotherEngine(t *testing.T) {
	for name, pull := range map[string]fsm.PullPolicy{"missing": fsm.PullMissing, "never": fsm.PullNever, "always": fsm.PullAlways} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				img := digestOf([]byte("image"))
				s.disk.set(func() { s.disk.peers[nginx] = img })
				src := ofImage(nginx)
				src.Image.Pull = pull
				s.create(1, "shop", src, appSpec())
				if pull == fsm.PullAlways {
					s.failed(1, errs.ImageMissing)
					return
				}
				d := s.want(1, fsm.StatusActive)
				if d.Artifact.Content != digestOf([]byte("saved "+img)) || d.Artifact.Image.ID != img {
					t.Errorf("artifact %+v", d.Artifact)
				}
				s.create(2, "shop", src, appSpec())
				s.want(2, fsm.StatusActive)
				if n := s.disk.count("Blobs.Put"); n != 1 {
					t.Errorf("it was stored %d times", n)
				}
			})
		})
	}
}

// An image that cannot be found anywhere fails without a retry. The error includes the reasons from both the registry
// and the peers.
func TestImageMissingOnAllNodes(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.create(1, "shop", ofImage(nginx), appSpec())
		f := s.failed(1, errs.ImageMissing)
		if f.Transient || !strings.Contains(f.Message, "unknown to its registry") || !strings.Contains(f.Message, "no node's engine has") || f.Hint == "" {
			t.Errorf("failure %+v", f)
		}
		if told := strings.Join(append(f.LogTail, f.Message), "\n"); strings.Contains(told, f.Hint) || strings.Count(told, "no node's engine has") != 1 {
			t.Errorf("it repeats itself:\n%s", told)
		}
	})
}

// A target that lacks the image fetches it from a source that has it.
func TestTargetGetsTheImage(t *testing.T) {
	for _, c := range []struct {
		name   string
		local  bool
		spoil  func(d *disk, ref fsm.ImageRef)
		log    string
		reason string
	}{
		{name: "registry"},
		{name: "blob", local: true},
		{name: "peer", spoil: func(d *disk, ref fsm.ImageRef) { clear(d.registry); d.peers[ref.ID] = ref.ID }},
		{name: "peer in place of a damaged blob", local: true, spoil: func(d *disk, ref fsm.ImageRef) { clear(d.blobs); d.peers[ref.ID] = ref.ID }},
		{name: "nowhere", spoil: func(d *disk, _ fsm.ImageRef) { clear(d.registry) }, reason: "another node: no node's engine has"},
		{name: "nowhere, nor its blob", local: true, spoil: func(d *disk, _ fsm.ImageRef) { clear(d.blobs); clear(d.remote) }, reason: "the cluster's stored copy: nobody has"},
		{name: "wrong image", spoil: func(d *disk, ref fsm.ImageRef) { d.registry[ref.Reference] = fsm.ImageRef{ID: digestOf(nil)} }, reason: "the registry: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				reference, ref := s.version(1, c.local)
				s.create(1, "shop", ofImage(reference), appSpec())
				s.want(1, fsm.StatusActive)
				s.disk.set(func() {
					clear(s.disk.images)
					clear(s.disk.containers)
					clear(s.disk.names)
					if c.spoil != nil {
						c.spoil(s.disk, ref)
					}
				})
				r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
				if c.reason != "" {
					if r = s.repair(r.ID); r.State != fsm.StepPending || !strings.Contains(r.Message, c.reason) || !strings.HasPrefix(r.Message, "image_missing: image "+ref.ID+" was not found on any node or registry: ") {
						t.Errorf("repair %+v", r)
					}
					return
				}
				s.wantDone(r)
				s.wantDisk("container shop/"+id(1), "image "+ref.ID)
			})
		})
	}
}

// The agent checks whether an image is available without fetching it. It is reported unavailable only if the engine
// lacks it and the registry confirms that it is missing.
func TestObtainable(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, ref := s.version(1, false)
		src := ofImage(reference)
		src.Image.Credential = "reg"
		s.must(fsm.CredentialSet{Name: "reg", Type: fsm.CredentialRegistry, Server: "docker.io", Username: "bot", Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
		s.create(1, "shop", src, appSpec())
		d := s.want(1, fsm.StatusActive)
		ask := func(name string, want errs.Code) {
			t.Helper()
			if err := s.agent.Obtainable(t.Context(), d); errs.CodeOf(err) != want {
				t.Errorf("%s: %v, want %q", name, err, want)
			}
		}
		s.disk.failing("Secrets.Credential", 2, errs.New(errs.NotFound, "there is no credential"))
		ask("the engine has it, the credential is gone", "")
		s.disk.set(func() { clear(s.disk.images) })
		ask("the credential is gone", errs.Unavailable)
		ask("the credential is still gone", errs.Unavailable)
		ask("the registry has it", "")
		if peek(s.disk, s.disk.images, ref.ID) {
			t.Error("it was pulled")
		}
		s.disk.failing("Images.CheckRegistry", 1, errs.New(errs.ImageMissing, "it cannot be reached: %w", errs.New(errs.Unavailable, "refused")))
		ask("the registry is out of reach", errs.Unavailable)
		s.disk.failing("Images.Has", 1, errs.New(errs.NoEngine, "there is no engine"))
		ask("the engine does not answer", errs.Unavailable)
		s.disk.set(func() { clear(s.disk.registry) })
		ask("it is nowhere", errs.ImageMissing)
		s.disk.failing("Images.CheckRegistry", 1, errs.New(errs.ImageMissing, "it was shown hunter2-reg"))
		if err := s.agent.Obtainable(t.Context(), d); errs.CodeOf(err) != errs.ImageMissing || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the registry repeats what it was shown: %v", err)
		}
		s.must(fsm.ClusterLevel{Level: fsm.Level7})
		s.must(fsm.CredentialAllow{Name: "reg", Projects: []string{"billing"}})
		ask("the credential is for another project", errs.Unavailable)
	})
}

// The cleanup after a deployment removes its image, unless another deployment may need it.
func TestCleanupOfImages(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, ref := s.version(1, false)
		s.create(1, "shop", ofImage(reference), appSpec())
		s.create(2, "other", ofImage(reference), appSpec())
		s.run(3)
		s.must(fsm.DeploymentCollect{ID: id(1), Reason: "it is old"})
		pass(time.Second)
		_, newer := s.version(3, false)
		want := []string{"container other/" + id(2), "container shop/" + id(3), "image " + ref.ID, "image " + newer.ID}
		slices.Sort(want)
		s.wantDisk(want...)
		s.must(fsm.ProjectDelete{Name: "other"})
		pass(time.Second)
		s.wantDisk("container shop/"+id(3), "image "+newer.ID)
	})
}

// If nodes have different platforms, the registry is asked for the platforms of an image that the engine already had.
// If it does not respond, the platform of the node that has the image is used.
func TestPlatformsOfAnExistingImage(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level4})
		want := func(n int, platforms ...string) {
			t.Helper()
			s.run(n)
			if d := s.want(n, fsm.StatusActive); !slices.Equal(d.Artifact.Image.Platforms, platforms) {
				t.Errorf("number %d is for %q, not %q", n, d.Artifact.Image.Platforms, platforms)
			}
		}
		s.must(fsm.NodeUpdate{ID: "n1", Engine: fsm.EngineDocker, Platform: "linux/amd64"})
		want(1)
		s.must(fsm.NodeUpdate{ID: "n2", Engine: fsm.EngineDocker, Platform: "linux/arm64"})
		want(2, "linux/amd64")
		s.disk.set(func() { s.disk.platforms = []string{"linux/amd64", "linux/arm64"} })
		want(3, "linux/amd64", "linux/arm64")
		s.disk.failing("Images.CheckRegistry", 1, errs.New(errs.Unavailable, "refused"))
		want(4, "linux/amd64")
	})
}

func TestAMigrationGetsTheImageThatAReplacedServiceKeeps(t *testing.T) {
	atLevel8(t, func(s *stage) {
		reference, old := s.version(1, false)
		_, newer := s.version(2, false)
		for n := 1; n <= 2; n++ {
			migrate, app := s.service("migrate", 1, nil), s.service("app", 1, []string{"migrate"}, withVolume)
			if app.Input = fmt.Sprint(n); n == 2 {
				s.disk.set(func() {
					s.disk.registry[reference], s.disk.names[reference], s.disk.images[newer.ID] = newer, newer, true
				})
			}
			s.compose(n, false, migrate, app)
			s.finishTask(fsm.ChildID(id(n), "migrate"), "")
			pass(time.Minute)
			for _, w := range s.f.State().Workloads(s.want(n, fsm.StatusActive)) {
				if w.Artifact.Image.ID != old.ID {
					t.Errorf("%s of #%d has the tag's new image", w.Service, n)
				}
			}
		}
	})
}

func TestABuilderThatPulledATagEarlierDoesNotDowngradeAService(t *testing.T) {
	built := time.Unix(1_700_000_000, 0)
	for age, taken := range map[time.Duration]bool{-time.Hour: false, time.Hour: true} {
		onStage(t, nil, func(s *stage) {
			reference, live := s.version(1, false)
			_, other := s.version(2, false)
			s.create(1, "shop", ofImage(reference), appSpec())
			s.want(1, fsm.StatusActive)
			s.disk.set(func() {
				s.disk.names[reference], s.disk.images[other.ID] = other, true
				s.disk.provenance = map[string]engine.Provenance{live.ID: {Created: built}, other.ID: {Managed: true, Created: built.Add(age)}}
			})
			s.create(2, "shop", ofImage(reference), appSpec(withEnv))
			if got := s.want(2, fsm.StatusActive).Artifact.Image.ID; (got == other.ID) != taken {
				t.Errorf("with a local image that is %s newer, the deployment has the image %s", age, got)
			}
		})
	}
}

func TestAnImageThatCannotBeExportedIsDeployedWithoutABlob(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, _ := s.version(1, true)
		s.disk.set(func() {
			s.disk.hook = func(_ context.Context, name string) error {
				if name == "Images.Save" {
					return engine.ErrIncompleteImage
				}
				return nil
			}
		})
		s.create(1, "shop", ofImage(reference), appSpec())
		if d := s.want(1, fsm.StatusActive); d.Artifact.Content != "" {
			t.Errorf("artifact %+v", d.Artifact)
		}
		s.wantLog(1, fsm.PhasePullingSource, "warning: the image is not saved")
	})
}
