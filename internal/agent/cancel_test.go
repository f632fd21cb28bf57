package agent

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// Cancelling stops any running work within a second and removes what it created. The previous deployment stays live.
func TestCancelEndsWorkOnImages(t *testing.T) {
	for _, call := range []string{"Sources.Clone", "Sources.Inspect", "Sources.Context", "Images.Build", "Images.Save", "Images.Pull", "Peers.FetchImage",
		"Images.Has", "Images.Load", "Secrets.Env", "Containers.EnsureContainer", "Containers.CheckContainer", "Prober.Probe"} {
		t.Run(call, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1)
				_, old := s.version(1, false)
				var ended atomic.Bool
				s.disk.on(func(ctx context.Context, made string) error {
					if made != call {
						return nil
					}
					<-ctx.Done()
					ended.Store(true)
					return ctx.Err()
				})
				s.disk.set(func() { s.disk.found.Kind, s.disk.http = fsm.ArtifactImage, true })
				src := ofGit()
				switch call {
				case "Images.Pull", "Images.Has":
					src = ofImage(nginx)
					s.disk.set(func() {
						s.disk.registry[nginx] = fsm.ImageRef{ID: digestOf(nil), Reference: nginx + "@" + digestOf(nil)}
					})
				case "Peers.FetchImage", "Images.Load":
					src = ofImage(nginx)
					s.disk.set(func() { s.disk.peers[nginx] = digestOf(nil) })
				}
				s.create(2, "shop", src, appSpec(withEnv))
				if call != "Secrets.Env" {
					s.want(2, fsm.StatusRunning)
				}
				s.must(fsm.DeploymentCancel{ID: id(2)})
				pass(time.Second)
				s.want(2, fsm.StatusCancelled)
				if !ended.Load() {
					t.Error("it was never under way, or has not ended")
				}
				s.disk.on(nil)
				pass(10 * time.Second)
				s.wantRunning(1)
				if got := s.disk.has(); !strings.Contains(got, "image "+old.ID) || strings.Contains(got, id(2)) || len(open(s)) != 0 {
					t.Errorf("on the disk is\n%s", got)
				}
			})
		})
	}
}

// An image that was pulled but not yet reported when its deployment was cancelled is removed with the deployment.
func TestAnImageThatIsPulledWhenItsDeploymentEndsIsRemoved(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, ref := s.version(1, false)
		s.f.Interrupt(func(cmd fsm.Command) error {
			if cmd.Kind == "step.report" {
				return errs.New(errs.Unavailable, "there is no leader")
			}
			return nil
		}, nil)
		s.create(1, "shop", ofImage(reference), appSpec())
		pass(time.Second)
		s.disk.set(func() {
			if !s.disk.images[ref.ID] {
				t.Error("it is not pulled yet")
			}
		})
		s.must(fsm.DeploymentCancel{ID: id(1)})
		s.f.Interrupt(nil, nil)
		pass(time.Minute)
		s.want(1, fsm.StatusCancelled)
		s.disk.set(func() {
			if s.disk.images[ref.ID] || len(s.disk.tags) != 0 {
				t.Errorf("left are images %v, names %v", s.disk.images, s.disk.tags)
			}
		})
	})
}

// A deployment's variable values and credential never appear in its logs, its failure or its failed repairs.
func TestSecretsAreMasked(t *testing.T) {
	leak := func(what string) error {
		return errs.New(errs.GitFailed, "%s: denied for hunter2 and hunter2-deploy", what).WithHint("hunter2 is wrong")
	}
	for _, call := range []string{"Sources.Clone", "Images.Build", "Images.Pull", "Containers.EnsureContainer", "Containers.CheckContainer"} {
		t.Run(call, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.disk.set(func() {
					s.disk.told = []string{"using hunter2-deploy", "PASSWORD=hunter2"}
					s.disk.output = []string{"my password is hunter2"}
					s.disk.found.Kind = fsm.ArtifactImage
				})
				s.disk.failing(call, 1<<30, leak(call))
				src := ofGit()
				src.Git.Credential = "deploy"
				kind := fsm.CredentialGit
				if call == "Images.Pull" {
					kind = fsm.CredentialRegistry
					src = ofImage(nginx)
					src.Image.Credential = "deploy"
				}
				server := map[fsm.CredentialKind]string{fsm.CredentialGit: "git.example.org", fsm.CredentialRegistry: "docker.io"}[kind]
				s.must(fsm.CredentialSet{Name: "deploy", Type: kind, Server: server, Secret: fsm.Sealed{Key: strings.Repeat("k", 16), Box: make([]byte, 64)}})
				s.create(1, "shop", src, appSpec(withEnv, func(s *fsm.Spec) { s.Health.StartPeriod, s.Health.Retries = 0, 1 }))
				pass(time.Minute)
				f := s.failed(1, errs.GitFailed)
				s.must(fsm.DeploymentFail{ID: id(1), Phase: s.get(1).Phase, Failure: *f})
				said := fmt.Sprintf("%+v %+v", f, s.get(1)) + s.log.String()
				s.disk.set(func() {
					for _, log := range s.disk.logs {
						said += log.String()
					}
				})
				if i := strings.Index(said, "hunter2"); i >= 0 {
					t.Errorf("it is said: …%s…", said[max(0, i-200):min(len(said), i+50)])
				}
				if !strings.Contains(said, "denied for ***") {
					t.Error("the failure is not told at all")
				}
			})
		})
	}
}

func TestRepairsMaskSecrets(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withEnv)
		s.disk.failing("Containers.EnsureContainer", 1<<30, errs.New(errs.DockerError, "bad variable PASSWORD=hunter2"))
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		if r = s.repair(r.ID); !strings.Contains(r.Message, "PASSWORD=***") || strings.Contains(r.Message+s.log.String(), "hunter2") {
			t.Errorf("repair %+v\n%s", r, s.log.String())
		}
	})
}

// If no mask function is configured, text that could contain a secret is omitted.
func TestNoMaskShowsNothing(t *testing.T) {
	a := New(Config{})
	l := &stepLog{}
	l.hide(a.cfg.Apps.Mask, "hunter2")
	if got := l.masked("is hunter2"); strings.Contains(got, "hunter2") {
		t.Errorf("it shows %q", got)
	}
}

// The blob of a saved image is kept only while a deployment may still run from it.
func TestBlobsOfImagesStay(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, _ := s.version(1, true)
		s.create(1, "shop", ofImage(reference), appSpec())
		s.run(2)
		pass(time.Minute)
		content := s.want(1, fsm.StatusSuperseded).Artifact.Content
		drop := func() { s.order(fsm.RepairOrder{Repair: fsm.RepairDropBlob, Digest: content}); pass(time.Minute) }
		drop()
		if !peek(s.disk, s.disk.blobs, content) {
			t.Error("the blob of a version that may be rolled back to is gone")
		}
		s.must(fsm.DeploymentCollect{ID: id(1), Reason: "it is old"})
		drop()
		if peek(s.disk, s.disk.blobs, content) {
			t.Error("the blob of a collected version stays")
		}
	})
}

// A container that is started while its deployment is being replaced is removed, because the retire order may have run
// before the container existed.
func TestPlacedAndReplaced(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.set(func() { clear(s.disk.containers) })
		end := make(chan struct{})
		s.disk.on(func(ctx context.Context, call string) error {
			if call == "Containers.EnsureContainer" {
				s.disk.on(nil)
				<-end
			}
			return nil
		})
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		s.queueElsewhere(2)
		pass(time.Second) // retired here already
		close(end)
		synctest.Wait()
		pass(5 * time.Second)
		s.wantDone(r)
		s.wantRunning()
	})
}

// queueElsewhere makes version n live on n2 only. The test simulates n2.
func (s *stage) queueElsewhere(n int) {
	s.t.Helper()
	reference, ref := s.version(n, false)
	s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Spec: appSpec(), Source: ofImage(reference)})
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n2", Targets: []string{"n2"}})
	for d := s.get(n); d.Status == fsm.StatusRunning; d = s.get(n) {
		node := "n2"
		r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: node}
		if d.Phase == fsm.PhasePullingSource {
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &ref}
			_, digest, _ := strings.Cut(ref.Reference, "@")
			r.Resolved = &fsm.Resolved{ImageDigest: digest}
		}
		s.must(r)
	}
	s.want(n, fsm.StatusActive)
}

// Both the line length and the total size of a step's log are limited.
func TestLogsAreBounded(t *testing.T) {
	testtier.Slow(t)
	var b strings.Builder
	l := &stepLog{w: writer{&b}}
	for range 1000 {
		l.line("info", strings.Repeat("x", 20_000))
	}
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if len(b.String()) > maxLog+maxLog/10 || len(lines[0]) > maxLine+100 || !strings.Contains(lines[len(lines)-1], "log truncated") {
		t.Errorf("%d bytes in %d lines, the last one is %.100s", b.Len(), len(lines), lines[len(lines)-1])
	}
	l.progress("", 40)
	l.progress("half", 120)
	if l.percent.Load() != 100 || l.lines()[tailLines-1] != "half" {
		t.Errorf("%d per cent, tail %q", l.percent.Load(), l.lines()[tailLines-1])
	}
}

type writer struct{ *strings.Builder }

func (writer) Close() error { return nil }
