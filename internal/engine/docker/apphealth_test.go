package docker

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

// The deployer runs the HTTP check itself. This test covers which type of check applies, and the results of the other
// types.
func TestChecks(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.Limits.Open = 10 * time.Second // a busy proxy is slow to close the connection
	late := map[string]string{"START_AFTER_MS": "60000"}
	own := dockertest.Image{Ports: []string{"8080/tcp"}, Check: []string{"CMD", "/app", "check"}, Every: time.Hour}
	failing := dockertest.Image{Ports: []string{"8080/tcp"}, Check: []string{"CMD", "/app", "crash", "7", "it hurts"}, Every: time.Hour}
	of := func(kind fsm.HealthType, command ...string) func(*fsm.Spec) {
		return func(s *fsm.Spec) { s.Health.Type, s.Health.Command = kind, command }
	}
	for name, c := range map[string]struct {
		img  dockertest.Image
		edit func(*fsm.Spec)
		env  map[string]string
		http bool
		text string // expected error text, or "" for none
	}{
		"http":                         {img: serving, edit: of(fsm.HealthHTTP), http: true},
		"http with a check of its own": {img: failing, edit: of(fsm.HealthHTTP), http: true},
		"auto, own check":              {img: own},
		"auto, own check fails":        {img: failing, text: "exited with code 7: it hurts"},
		"docker":                       {img: own, edit: of(fsm.HealthDocker)},
		"auto, path":                   {img: serving, edit: func(s *fsm.Spec) { s.Health.Path = "/" }, http: true},
		"auto, port":                   {img: serving},
		"auto, port, nobody listens":   {img: serving, env: late, text: "does not accept connections"},
		"tcp":                          {img: failing, edit: of(fsm.HealthTCP)},
		"tcp, nobody listens":          {img: serving, edit: of(fsm.HealthTCP), env: late, text: "does not accept connections"},
		"command":                      {img: failing, edit: of(fsm.HealthCommand, "/app", "check")},
		"command fails":                {img: own, edit: of(fsm.HealthCommand, "/app", "crash", "4", "no good"), text: "exited with code 4: no good"},
		"command is not there":         {img: own, edit: of(fsm.HealthCommand, "/nothing"), text: "nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := e.deploy(t, c.img)
			if c.edit != nil {
				c.edit(&d.Spec)
			}
			if c.env == nil {
				e.ensureApp(t, d, nil)
			} else if _, err := e.EnsureContainer(t.Context(), d, c.env); err != nil {
				t.Fatal(err)
			}
			http, err := e.CheckContainer(t.Context(), d)
			if http != c.http || (err == nil) != (c.text == "") {
				t.Errorf("http %v, %v", http, err)
			}
			if err != nil && (errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), c.text)) {
				t.Errorf("error is %s: %v", errs.CodeOf(err), err)
			}
			if err != nil && (strings.Contains(err.Error(), d.ID) || strings.Contains(err.Error(), "dial tcp")) {
				t.Errorf("the error names the deployment or an address: %v", err)
			}
		})
	}
}

func TestSystemTheChecksTimeAndTheEnginesOwnResult(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Health.Type, s.Health.Command, s.Health.Timeout, s.Health.Interval = fsm.HealthCommand, []string{"/app", "sleep"}, 200, 3_600_000
	})
	e.ensureApp(t, d, nil)
	timedOut := false
	eventually(t, "a check that timed out is still running", func() bool { // it may time out before a busy engine has started it
		_, err := e.CheckContainer(t.Context(), d)
		if errs.CodeOf(err) == errs.Unhealthy && timedOut && strings.Contains(err.Error(), "is still running") {
			return true
		}
		if timedOut = errs.CodeOf(err) == errs.Unhealthy && strings.Contains(err.Error(), "timed out after 200ms"); !timedOut {
			t.Fatalf("got %v, want a timeout", err)
		}
		return false
	})
	sick := e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}, Check: []string{"CMD", "/app", "crash", "1", "really sick"}, Every: 20 * time.Millisecond})
	e.ensureApp(t, sick, nil)
	eventually(t, "the engine finds it unhealthy", func() bool {
		_, err := e.CheckContainer(t.Context(), sick)
		return errs.CodeOf(err) == errs.Unhealthy && strings.Contains(err.Error(), "failed: really sick")
	})
	old := e.onlyOf(t, sick)
	e.Limits.Ready, sick.Spec.Health.StartPeriod, sick.Spec.Health.Retries = 500*time.Millisecond, 0, 1
	if _, err := e.EnsureContainer(t.Context(), sick, nil); errs.CodeOf(err) != errs.Unhealthy {
		t.Errorf("a successor that is no better: %v", err)
	}
	if now := e.onlyOf(t, sick); now.ID != old.ID || !now.State.Running {
		t.Errorf("left is %s, %s", now.ID, now.State.Status)
	}
}

func TestADatabaseKeepsItsUnhealthyContainer(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Ports: []string{"8080/tcp"}, Check: []string{"CMD", "/app", "crash", "1", "recovering"}, Every: 20 * time.Millisecond},
		func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	d.Status, d.Attached = fsm.StatusActive, fsm.EngineMariaDB
	e.ensureApp(t, d, nil)
	eventually(t, "the engine finds it unhealthy", func() bool { return e.onlyOf(t, d).State.Health.Status == container.Unhealthy })
	old := e.onlyOf(t, d)
	for _, when := range []string{"while it was placed", "when the node resumed it"} {
		inst, err := e.EnsureContainer(t.Context(), d, nil)
		if d.Instances = []fsm.Instance{inst}; err != nil || inst.Container != old.ID || !d.Serves(e.Config.NodeID) {
			t.Errorf("the container was replaced %s: %v", when, err)
		}
	}
}

// This test is not parallel, because it measures the process's memory.
func TestHealthCheckOutputKeepsOnlyItsTail(t *testing.T) {
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Health.Type, s.Health.Command, s.Health.Timeout, s.Health.Interval = fsm.HealthCommand, []string{"/app", "flood", "32", "and that was it"}, 120_000, 3_600_000
	})
	e.ensureApp(t, d, nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := e.CheckContainer(t.Context(), d)
	runtime.ReadMemStats(&after)
	if errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), "…xxx") || !strings.HasSuffix(err.Error(), "x\nand that was it") {
		t.Errorf("error is %.200v", err)
	}
	if made := (after.TotalAlloc - before.TotalAlloc) >> 20; made > 16 {
		t.Errorf("it took %d MiB", made)
	}
}

// onlyOf returns the deployment's only container.
func (e *Engine) onlyOf(t *testing.T, d *fsm.Deployment) container.InspectResponse {
	t.Helper()
	found, err := e.FindContainers(t.Context(), daemon.App(d.Project, d.ID))
	if err != nil || len(found) != 1 {
		t.Fatalf("there are %d containers, %v", len(found), err)
	}
	return found[0]
}

func TestExitedContainerFailsImmediately(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"crash", "3", "boom: cannot go on"}})
	if _, err := e.CheckContainer(t.Context(), d); errs.CodeOf(err) != errs.Unhealthy {
		t.Errorf("not there: %v", err)
	}
	if _, err := e.EnsureContainer(t.Context(), d, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the check fails with exit code and output", func() bool {
		_, err := e.CheckContainer(t.Context(), d)
		return errs.CodeOf(err) == errs.Unhealthy && strings.Contains(err.Error(), "exited with code 3") && strings.Contains(err.Error(), "boom: cannot go on")
	})
}

// The worker runs briefly after each start, but never counts as healthy.
func TestSystemAWorkerThatFailsAsItStartsIsNeverHealthy(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, dockertest.Image{Cmd: []string{"crash", "2", "no configuration"}})
	if _, err := e.EnsureContainer(t.Context(), d, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it has ended for good", func() bool {
		_, err := e.CheckContainer(t.Context(), d)
		if err == nil {
			t.Fatal("it is called well")
		}
		return errors.As(err, new(endedError))
	})
}

func TestSystemAContainerThatIsStartedAgainHasNotEnded(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	c, err := e.InspectContainer(t.Context(), inst.Container)
	if err != nil {
		t.Fatal(err)
	}
	c.State.Restarting, c.State.Status, c.State.ExitCode = true, container.StateRestarting, 3
	isEnded := func(err error) bool {
		var e interface{ Ended() bool }
		return errors.As(err, &e) && e.Ended()
	}
	if _, err := e.Check(t.Context(), d, c); errs.CodeOf(err) != errs.Unhealthy || isEnded(err) || !strings.Contains(err.Error(), "exited with code 3") {
		t.Errorf("while it restarts: %v", err)
	}
	c.State.Restarting, c.State.Running, c.State.Status = false, false, container.StateExited
	if _, err := e.Check(t.Context(), d, c); errs.CodeOf(err) != errs.Unhealthy || !isEnded(err) {
		t.Errorf("when it has ended: %v", err)
	}
}

func TestSystemAPausedContainerIsUnhealthy(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	if err := e.API.ContainerPause(t.Context(), inst.Container); err != nil {
		t.Fatal(err)
	}
	if _, err := e.CheckContainer(t.Context(), d); errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), "docker unpause") {
		t.Errorf("check: %v", err)
	}
	if again := e.ensureApp(t, d, nil); again.Container != inst.Container {
		t.Error("a paused container was replaced, with the requests that it had")
	}
	// A busy engine may record the pause only after undoing it, and record the unpause a moment later.
	eventually(t, "the container runs", func() bool { s := e.onlyApp(t).State; return s.Running && !s.Paused })
}

func TestSystemATCPCheckOfAnEngineThatMayBeElsewhere(t *testing.T) {
	t.Parallel()
	real := realEngine(t)
	f := newEngine(t, "1.41", real.ServeHTTP)
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	tcp := func(s *fsm.Spec) { s.Health.Type = fsm.HealthTCP }
	well, late := e.deploy(t, serving, tcp), e.deploy(t, serving, tcp)
	e.ensureApp(t, well, nil)
	if _, err := e.CheckContainer(t.Context(), well); err != nil {
		t.Errorf("one that listens: %v", err)
	}
	if _, err := e.EnsureContainer(t.Context(), late, map[string]string{"START_AFTER_MS": "60000"}); err != nil {
		t.Fatal(err)
	}
	e.Limits.Open = time.Minute // a busy proxy is slow to close the connection
	if _, err := e.CheckContainer(t.Context(), late); errs.CodeOf(err) != errs.Unhealthy || !strings.Contains(err.Error(), "does not accept connections") {
		t.Errorf("one that does not: %v", err)
	}
}
