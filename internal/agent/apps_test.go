package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

const nginx = "docker.io/library/nginx:1.27"

// appSpec returns a container spec for tests, with the adjustments applied.
func appSpec(adjust ...func(*fsm.Spec)) fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Container.Port = 8080
	for _, f := range adjust {
		f(&spec)
	}
	return spec
}

func withVolume(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} }

func withEnv(s *fsm.Spec) { s.Env = sealed(map[string]string{"PASSWORD": "hunter2"}) }

// create queues deployment n of any source and starts it with n1 as builder and target.
func (s *stage) create(n int, project string, src fsm.Source, spec fsm.Spec) {
	s.t.Helper()
	s.must(fsm.DeploymentCreate{ID: id(n), Project: project, Create: true, Spec: spec, Source: src})
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
}

func ofImage(reference string) fsm.Source {
	return fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: reference, Pull: fsm.PullMissing}}
}

func ofGit() fsm.Source {
	return fsm.Source{Type: fsm.SourceGit, Git: &fsm.Git{URL: "https://git.example.org/shop.git", Ref: "main"}}
}

// version puts version n of an application in the registry or, if local is set, only in this node's engine.
func (s *stage) version(n int, local bool) (reference string, ref fsm.ImageRef) {
	reference = fmt.Sprintf("docker.io/library/shop:%d", n)
	ref = fsm.ImageRef{ID: digestOf([]byte(reference)), Bytes: 1000}
	s.disk.set(func() {
		if local {
			s.disk.names[reference], s.disk.images[ref.ID] = ref, true
			return
		}
		ref.Reference = "docker.io/library/shop@" + digestOf([]byte("manifest of "+reference))
		s.disk.registry[reference], s.disk.registry[ref.Reference] = ref, ref
	})
	return reference, ref
}

// run deploys version n of the shop from the registry, as deployment n.
func (s *stage) run(n int, adjust ...func(*fsm.Spec)) {
	s.t.Helper()
	reference, _ := s.version(n, false)
	s.create(n, "shop", ofImage(reference), appSpec(adjust...))
}

func (s *stage) running() string {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	var all []string
	for key, c := range s.disk.containers {
		if c.Running {
			all = append(all, key)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func (s *stage) wantRunning(deployments ...int) {
	s.t.Helper()
	var want []string
	for _, n := range deployments {
		want = append(want, "shop/"+id(n))
	}
	if got := s.running(); got != strings.Join(want, " ") {
		s.t.Fatalf("there run %q, want %q\n%s", got, want, s.log.String())
	}
}

func (s *stage) logOf(n int, phase fsm.Phase) string {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	if b := s.disk.logs[fmt.Sprintf("%s/%s-1", id(n), phase)]; b != nil {
		return b.String()
	}
	return ""
}

func (s *stage) wantLog(n int, phase fsm.Phase, text string) {
	s.t.Helper()
	if log := s.logOf(n, phase); !strings.Contains(log, text) {
		s.t.Errorf("the log of %s has no %q:\n%s", phase, text, log)
	}
}

func TestGitDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		src := ofGit()
		s.create(1, "shop", src, fsm.DefaultSpec())
		d := s.want(1, fsm.StatusActive)
		tree := "tree of " + src.Git.URL
		if d.Source.Git.Commit != strings.Repeat("c0", 20) || d.Source.Digest != digestOf([]byte(tree)) || d.Source.Format != "tar" || d.PhaseMetadata["commit"] == "" {
			t.Errorf("source %+v, git %+v, metadata %v", d.Source, d.Source.Git, d.PhaseMetadata)
		}
		s.wantLog(1, fsm.PhasePullingSource, "resolved main to commit c0c0")
		s.wantDisk(served(1, "shop")...)
	})
}

// The build context comes from the source tree, the build output is logged, and the image is stored for the other
// nodes.
func TestDockerfileDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		spec := appSpec(func(s *fsm.Spec) { s.Build.Target = "release"; s.Container.Port = 9000 })
		s.disk.set(func() {
			s.disk.found = Inspection{Kind: fsm.ArtifactImage, Spec: &spec, Env: map[string]string{"TOKEN": "hunter3"}}
			s.disk.told = []string{"Step 1/2 : FROM scratch"}
		})
		src := ofGit()
		s.create(1, "shop", src, fsm.DefaultSpec())
		d := s.want(1, fsm.StatusActive)
		img := digestOf([]byte("built " + d.Source.Digest + "release"))
		if d.Artifact.Kind != fsm.ArtifactImage || d.Artifact.Image.ID != img || d.Artifact.Content != digestOf([]byte("saved "+img)) || d.Artifact.Image.Reference != "" {
			t.Errorf("artifact %+v", d.Artifact)
		}
		if d.Spec.Container.Port != 9000 || string(d.Spec.Env["TOKEN"].Box) != "hunter3" {
			t.Errorf("spec %+v", d.Spec)
		}
		if got := peek(s.disk, map[string]string{"": s.disk.context}, ""); got != "tree of "+src.Git.URL {
			t.Errorf("the build has read %q", got)
		}
		if got := peek(s.disk, s.disk.secrets, "TOKEN"); got != "hunter3" {
			t.Errorf("the build's steps find %q", got)
		}
		s.disk.set(func() {
			if slices.Index(s.disk.calls, "Secrets.Seal") < slices.Index(s.disk.calls, "Images.Build") {
				t.Errorf("the variables are encrypted with a key that may be deleted during the build: %q", s.disk.calls)
			}
		})
		s.wantLog(1, fsm.PhaseBuilding, "Step 1/2 : FROM scratch")
		s.wantDisk("container shop/"+id(1), "image "+img)
	})
}

func TestOutputDirectoryOfASite(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		spec := fsm.DefaultSpec()
		spec.Build.Output = "public"
		s.create(1, "shop", ofGit(), spec)
		s.want(1, fsm.StatusActive)
		if s.disk.roots[0] != "public" {
			t.Errorf("the site is taken from %q", s.disk.roots)
		}
		seen := Manifest{Encoded: []byte("seen already"), Files: 7, Bytes: 70}
		s.disk.set(func() { s.disk.found.Site = &seen })
		s.create(2, "shop", ofGit(), spec)
		if d := s.want(2, fsm.StatusActive); d.Artifact.Manifest != digestOf(seen.Encoded) || d.Artifact.Files != 7 || s.disk.count("Sites.Manifest") != 1 {
			t.Errorf("artifact %+v, the archive was read %d times", d.Artifact, s.disk.count("Sites.Manifest"))
		}
	})
}

// Concurrent builds stay within the node's limit, and queued builds send heartbeats.
func TestBuildsAreLimited(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		end := make(chan struct{})
		s.disk.set(func() { s.disk.found.Kind = fsm.ArtifactImage })
		s.disk.on(func(ctx context.Context, call string) error {
			if call == "Images.Build" {
				<-end
			}
			return nil
		})
		for n := 1; n <= 3; n++ {
			s.create(n, fmt.Sprint("shop-", n), ofGit(), appSpec())
		}
		at := s.get(3).PhaseUpdatedAt
		pass(time.Minute)
		if now := s.get(3).PhaseUpdatedAt; now <= at {
			t.Error("a build that waits shows no sign of life")
		}
		close(end)
		synctest.Wait()
		for n := 1; n <= 3; n++ {
			s.want(n, fsm.StatusActive)
		}
		if s.disk.most != 1 {
			t.Errorf("%d images were built at a time", s.disk.most)
		}
		s.wantLog(3, fsm.PhaseBuilding, "waiting for a build slot (concurrent builds on this node: 1)")
	})
}

// The old container serves until the switch and then stops with its spec's grace period. Its image is kept.
func TestOldContainerIsRetired(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, func(s *fsm.Spec) { s.Container.StopGrace = 7000 })
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(2)
		s.wantRunning(1, 2)
		s.must(fsm.DeploymentCancel{ID: id(2)})
		pass(time.Second)
		s.wantRunning(1)
		s.disk.on(nil)
		s.run(3)
		s.want(3, fsm.StatusActive)
		pass(time.Second)
		s.wantRunning(3)
		if got := s.disk.stops; !slices.Equal(got, []string{"shop/" + id(2) + " 0s", "shop/" + id(1) + " 7s"}) {
			t.Errorf("stopped: %q", got)
		}
		if _, ref := s.version(1, false); !peek(s.disk, s.disk.images, ref.ID) {
			t.Error("the image of the old version is gone")
		}
		if s.get(1).Serves("n1") {
			t.Error("the old version is still said to serve")
		}
	})
}

// The container of a failed deployment gets a short grace period, so that the engine has time to save its output.
func TestFailedContainerGetsAShortGracePeriod(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
		s.run(1)
		pass(3 * time.Minute)
		s.must(fsm.DeploymentFail{ID: id(1), Phase: fsm.PhaseHealthCheck, Failure: *s.failed(1, errs.Unhealthy)})
		pass(10 * time.Second)
		if got := s.disk.stops; !slices.Equal(got, []string{"shop/" + id(1) + " 1s"}) {
			t.Errorf("stopped: %q", got)
		}
	})
}

func TestAContainerWithDataKeepsItsGracePeriod(t *testing.T) {
	for name, end := range map[string]fsm.Body{"cancel": fsm.DeploymentCancel{ID: id(1)}, "delete": fsm.ProjectDelete{Name: "shop"}} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				if name == "cancel" {
					s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
				}
				s.run(1, withVolume, func(spec *fsm.Spec) { spec.Container.StopGrace = 60_000 })
				s.must(end)
				pass(10 * time.Second)
				if got := s.disk.stops; !slices.Equal(got, []string{"shop/" + id(1) + " 1m0s"}) {
					t.Errorf("stopped: %q", got)
				}
			})
		})
	}
}

func TestACanceledContainerThatSharesAHostPathKeepsItsGracePeriod(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.mustAtOnce(fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/data"})
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(1, func(spec *fsm.Spec) {
			spec.Container.Overlap, spec.Container.Runtime.Mounts = true, []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/data", Target: "/data"}}
		})
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(10 * time.Second)
		if got := s.disk.stops; !slices.Equal(got, []string{"shop/" + id(1) + " 10s"}) {
			t.Errorf("stopped: %q", got)
		}
	})
}

// Containers that share volumes never run at the same time. The old one stops first and is restarted if the new one
// fails, even if the node crashes in between.
func TestExclusiveContainers(t *testing.T) {
	for _, died := range []string{"", "Containers.StopContainer", "Containers.EnsureContainer", "Containers.CheckContainer"} {
		t.Run("died in "+died, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1, withVolume)
				s.want(1, fsm.StatusActive)
				if died != "" {
					s.disk.on(hanging(died))
				}
				s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(2)) } })
				s.run(2, withVolume)
				if died != "" {
					if got := s.look(inventory.Query{}).Interrupted; (len(got) > 0) != (died == "Containers.EnsureContainer") {
						t.Errorf("the interrupted deployments are %v", got)
					}
					s.stop()
					s.disk.on(nil)
					s.start()
				}
				pass(10 * time.Second)
				s.wantRunning(2)
				s.wantLog(2, fsm.PhaseCopyingFiles, "stopping the container of deployment "+id(1)+" first")
				if died == "" {
					s.wantInventory() // a container stopped for its successor is not reported missing
				}
				pass(2 * time.Minute)
				f := s.failed(2, errs.Unhealthy)
				if f.Transient {
					t.Errorf("failure %+v", f)
				}
				s.must(fsm.DeploymentFail{ID: id(2), Phase: fsm.PhaseHealthCheck, Failure: *f})
				pass(10 * time.Second)
				s.wantRunning(1)
				if s.disk.overlapped["shop"] {
					t.Error("both ran at the same time")
				}
				s.wantInventory(whole(1, "shop"))
			})
		})
	}
}

func sick(c *appContainer, deployment string) error {
	if c.Deployment == deployment {
		return errs.New(errs.Unhealthy, "connection refused")
	}
	return nil
}

// A preview never stops the live deployment, so it cannot use the same volumes.
func TestPreview(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		preview := func(n int, adjust ...func(*fsm.Spec)) {
			reference, _ := s.version(n, false)
			s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Preview: true, Spec: appSpec(adjust...), Source: ofImage(reference)})
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
		}
		spec := appSpec(withVolume) // set by the project file, which is not known when the request arrives
		s.disk.set(func() { s.disk.found = Inspection{Kind: fsm.ArtifactImage, Spec: &spec} })
		s.must(fsm.DeploymentCreate{ID: id(2), Project: "shop", Preview: true, Spec: appSpec(), Source: ofGit(), Requested: []byte("{}")})
		s.must(fsm.DeploymentStart{ID: id(2), Builder: "n1", Targets: []string{"n1"}})
		if d := s.get(2); d.Status == fsm.StatusRunning {
			if f := s.failed(2, errs.Conflict); f.Transient || f.Hint == "" {
				t.Errorf("failure %+v", f)
			}
			s.must(fsm.DeploymentCancel{ID: id(2)})
		}
		s.wantRunning(1)
		preview(3)
		s.want(3, fsm.StatusPreview)
		s.wantRunning(1, 3)
		s.stop()
		s.disk.set(func() { clear(s.disk.containers) }) // the machine was rebooted
		s.start()
		pass(time.Second) // a job that finds the project locked retries shortly after
		s.wantRunning(1, 3)
		s.must(fsm.DeploymentCollect{ID: id(3), Reason: "it is old"})
		pass(time.Second)
		s.wantRunning(1)
	})
}

// A project can switch between site and container. Its links, server and containers are each removed with the last
// deployment that needs them.
func TestProjectChangesItsKind(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "shop")
		s.deploy(2, "shop")
		s.run(3)
		s.want(3, fsm.StatusActive)
		s.wantInventory(whole(3, "shop"))
		for _, n := range []int{2, 1} {
			s.must(fsm.DeploymentCollect{ID: id(n), Reason: "it is old"})
			pass(time.Second)
		}
		_, ref := s.version(3, false)
		s.wantDisk("container shop/"+id(3), "image "+ref.ID)
		s.deploy(4, "shop")
		s.want(4, fsm.StatusActive)
		pass(time.Second)
		s.must(fsm.DeploymentCollect{ID: id(3), Reason: "it is old"})
		pass(time.Second)
		s.wantDisk(served(4, "shop")...)
	})
}

// A node without an engine reports that as an error, and still cleans up any partial work.
func TestNodeWithoutAnEngine(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.stop()
		s.without = true
		s.start()
		s.create(1, "shop", ofImage(nginx), appSpec())
		if f := s.failed(1, errs.NoEngine); f.Transient || !strings.Contains(f.Message, "only static sites") {
			t.Errorf("failure %+v", f)
		}
		s.must(fsm.DeploymentCancel{ID: id(1)})
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Second)
		if len(open(s)) != 0 {
			t.Errorf("open: %+v", open(s)[0])
		}
	})
}

// A node that is restarted without its engine does not keep retrying deployments that it can no longer run.
func TestNodeThatHasLostItsEngine(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.want(1, fsm.StatusActive)
		s.stop()
		s.without = true
		s.start()
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1), Object: fsm.ObjectContainer})
		s.wantDone(r)
		if now := s.repair(r.ID); !strings.Contains(now.Message, "no Docker engine") {
			t.Errorf("it says %q", now.Message)
		}
	})
}
