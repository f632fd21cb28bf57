package docker

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/inventory"
)

func TestServerIsCreatedOnceAndHardened(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	endpoint := e.ensure(t, "shop")
	c := e.only(t)
	if again := e.ensure(t, "shop"); again != endpoint || e.only(t).ID != c.ID {
		t.Errorf("the second time the server is %s at %s, not %s at %s", e.only(t).ID, again, c.ID, endpoint)
	}
	if !strings.HasPrefix(endpoint, "http://127.0.0.1:") {
		t.Errorf("endpoint is %s", endpoint)
	}
	for k, v := range map[string]string{daemon.LabelCluster: e.Config.ClusterID, daemon.LabelNode: "n1", daemon.LabelProject: "shop", daemon.LabelRole: "static",
		daemon.LabelManaged: "true", daemon.LabelDeployment: ""} {
		if got, ok := c.Config.Labels[k]; !ok || got != v {
			t.Errorf("label %s is %q, %v", k, got, ok)
		}
	}
	if want := "/kontiki-shop-static-n1-" + strings.ToLower(e.Config.ClusterID[20:]); c.Name != want {
		t.Errorf("name is %s, want %s", c.Name, want)
	}
	h := c.HostConfig
	if !h.ReadonlyRootfs || h.Privileged || !slices.Equal(h.CapDrop, []string{"ALL"}) || len(h.CapAdd) != 0 ||
		!slices.Contains(h.SecurityOpt, "no-new-privileges:true") || h.Memory != toolbox.MemoryLimit || *h.PidsLimit != pidsLimit ||
		h.NetworkMode.IsHost() || h.PidMode.IsHost() || h.IpcMode.IsHost() || h.UTSMode.IsHost() || len(h.Mounts) != 1 || !h.Mounts[0].ReadOnly {
		t.Errorf("host configuration is %+v", h)
	}
	if r := h.RestartPolicy; r.Name != container.RestartPolicyOnFailure || r.MaximumRetryCount != 3 {
		t.Errorf("restart policy is %+v", r)
	}
	if k := c.Config.Healthcheck; k.Interval != 30*time.Second || k.Timeout != 10*time.Second || k.Retries != 3 ||
		k.StartPeriod != 40*time.Second || !slices.Equal(k.Test, []string{"CMD", "/kontiki", "check"}) {
		t.Errorf("health check is %+v", k)
	}
	rec, err := e.ask("shop", "r1")
	if err != nil || rec.Body.String() != "r1" || rec.Header().Get("Uid") == "0" || rec.Header().Get("Writable") != "" {
		t.Errorf("answered %d %q with %v, %v", rec.Code, rec.Body, rec.Header(), err)
	}
}

func TestSystemDamagedServerIsRepaired(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	for name, harm := range map[string]func(id string) error{
		"killed": func(id string) error { return e.API.ContainerKill(t.Context(), id, "KILL") },
		"removed": func(id string) error {
			return e.API.ContainerRemove(t.Context(), id, container.RemoveOptions{Force: true})
		},
		"stopped":      func(id string) error { return e.API.ContainerStop(t.Context(), id, container.StopOptions{}) },
		"paused":       func(id string) error { return e.API.ContainerPause(t.Context(), id) },
		"renamed":      func(id string) error { return e.API.ContainerRename(t.Context(), id, "renamed-"+id[:12]) },
		"disconnected": func(id string) error { return e.API.NetworkDisconnect(t.Context(), "bridge", id, true) },
		"image gone": func(id string) error {
			if err := e.API.ContainerRemove(t.Context(), id, container.RemoveOptions{Force: true}); err != nil {
				return err
			}
			return e.dropImage(t)
		},
		"folder replaced": func(string) error {
			dir := filepath.Join(e.Config.DataDir, "static", "shop")
			if err := os.Rename(dir, dir+"-old"); err != nil {
				return err
			}
			e.release(t, "shop", "r1")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			e.ensure(t, "shop")
			if err := harm(e.only(t).ID); err != nil {
				t.Fatal(err)
			}
			// Servers are not identified by name. A replaced directory lacks its release, which the disk check detects.
			if want := name == "renamed" || name == "folder replaced"; e.works(t, "shop") != want {
				t.Errorf("the server is said to work: %v", !want)
			}
			e.ensure(t, "shop")
			if name == "paused" { // a busy engine may record the pause only after undoing it
				eventually(t, "the server works", func() bool { return e.works(t, "shop") })
			} else if !e.works(t, "shop") {
				t.Error("the repaired server is not reported as working")
			}
			if e.works(t, "blog") {
				t.Error("another project's server is reported as working")
			}
			if c := e.only(t); !c.State.Running || c.Name != "/"+e.ContainerName(daemon.Server("shop")) {
				t.Errorf("the server %s is %s", c.Name, c.State.Status)
			}
			if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
				t.Errorf("answered %q, %v", rec.Body, err)
			}
		})
	}
}

// works reports whether the engine considers the project's server to be working.
func (e *Engine) works(t *testing.T, project string) bool {
	t.Helper()
	found, _, err := e.Servers(t.Context(), project)
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(found, func(s inventory.ContainerState) bool {
		return s.Project == project && s.Running && !s.Unhealthy && !s.CutOff && s.Endpoint != ""
	})
}

// dropImage removes the tag of the server's image.
func (e *Engine) dropImage(t *testing.T) error {
	_, err := e.API.ImageRemove(t.Context(), e.Binary.Tag(), removeForced)
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return err
}

func TestSystemAnUnhealthyServerIsReplaced(t *testing.T) {
	t.Parallel()
	e := open(t, func(c *engine.Config) { c.Check = []string{"fail"} })
	quick := health
	quick.Interval, quick.Retries, quick.StartPeriod = 50, 1, 0
	if _, err := e.EnsureServer(t.Context(), "shop", quick, toolbox.DiscardProgress); err != nil {
		t.Fatal(err)
	}
	id := e.only(t).ID
	eventually(t, "reported as unhealthy", func() bool {
		infos, _, err := e.Servers(t.Context())
		return err == nil && len(infos) == 1 && infos[0].Unhealthy
	})
	if e.works(t, "shop") {
		t.Error("an unhealthy server is said to work")
	}
	if _, err := e.EnsureServer(t.Context(), "shop", quick, toolbox.DiscardProgress); err != nil {
		t.Fatal(err)
	}
	if e.only(t).ID == id {
		t.Error("the unhealthy server is still there")
	}
}

func TestSystemAnotherConfigurationReplacesTheServerWithoutAGap(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	old := e.only(t)
	asked, stop := make(chan struct{}), make(chan struct{})
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for {
				if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
					t.Errorf("answered %d %q, %v", rec.Code, rec.Body, err)
				}
				select {
				case asked <- struct{}{}:
				case <-stop:
					return
				}
			}
		})
	}
	done := make(chan error, 1)
	go func() {
		other := health
		other.Interval *= 2
		_, err := e.EnsureServer(t.Context(), "shop", other, toolbox.DiscardProgress)
		done <- err
	}()
	for running := true; running; {
		select {
		case <-asked:
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
			running = false
		}
	}
	for range 20 {
		<-asked
	}
	close(stop)
	clients.Wait()
	if now := e.only(t); now.ID == old.ID || now.Name != old.Name || now.Config.Healthcheck.Interval != time.Minute {
		t.Errorf("the server is %s %s with %+v", now.ID, now.Name, now.Config.Healthcheck)
	}
}

func TestSystemASuccessorThatDoesNotComeUpLeavesTheOldServer(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	old := e.only(t)
	e.Config.Command = []string{"crash"}
	_, err := e.EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress)
	if errs.CodeOf(err) != errs.DockerError || !strings.Contains(err.Error(), "boom: cannot go on") || !strings.Contains(err.Error(), "exited with code 3") {
		t.Errorf("error is %v", err)
	}
	if c := e.only(t); c.ID != old.ID || !c.State.Running {
		t.Errorf("the server is %s, %s", c.ID, c.State.Status)
	}
	if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
	e.Config.Command = []string{"serve"}
	e.ensure(t, "shop")
	if c := e.only(t); c.ID != old.ID {
		t.Error("the server was replaced for nothing")
	}
}

func TestAServerThatDoesNotListen(t *testing.T) {
	t.Parallel()
	e := open(t, func(c *engine.Config) { c.Command = []string{"idle"} })
	e.Limits.Ready = time.Second
	if _, err := e.EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress); errs.CodeOf(err) != errs.DockerTimeout || !strings.Contains(err.Error(), "docker logs") {
		t.Errorf("error is %v", err)
	}
}

func TestSystemSiteServerResumesAfterEveryFault(t *testing.T) {
	e := open(t)
	e.release(t, "shop", "r1")
	other := health
	other.Interval *= 2
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for _, point := range []string{"docker.image.before", "docker.image.after", "docker.create.before", "docker.create.after",
		"docker.start.before", "docker.start.after", "docker.rename.before", "docker.rename.after", "docker.remove.before", "docker.remove.after",
		"docker.unpause.before", "docker.unpause.after"} {
		t.Run(point, func(t *testing.T) {
			if err := e.RemoveServer(t.Context(), "shop"); err != nil {
				t.Fatal(err)
			}
			switch {
			case strings.HasPrefix(point, "docker.image"):
				if err := e.dropImage(t); err != nil {
					t.Fatal(err)
				}
			case strings.HasPrefix(point, "docker.rename") || strings.HasPrefix(point, "docker.remove"):
				if _, err := e.EnsureServer(t.Context(), "shop", other, toolbox.DiscardProgress); err != nil {
					t.Fatal(err)
				}
			}
			if strings.HasPrefix(point, "docker.unpause") {
				e.ensure(t, "shop")
				if err := e.API.ContainerPause(t.Context(), e.only(t).ID); err != nil {
					t.Fatal(err)
				}
			}
			dir := t.TempDir()
			if err := fault.Arm(point+"=error", dir); err != nil {
				t.Fatal(err)
			}
			if _, err := e.EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress); !errors.Is(err, fault.ErrInjected) {
				t.Errorf("cut off: %v", err)
			}
			if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
				t.Errorf("the fault did not fire: %v", err)
			}
			e.ensure(t, "shop")
			if rec, err := e.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" || e.only(t).Config.Healthcheck.Interval != 30*time.Second {
				t.Errorf("answered %q, %v", rec.Body, err)
			}
		})
	}
}

func TestAForeignContainerIsNeverTouched(t *testing.T) {
	t.Parallel()
	e := open(t)
	if _, err := e.EnsureImage(t.Context(), toolbox.DiscardProgress); err != nil {
		t.Fatal(err)
	}
	name := e.ContainerName(daemon.Server("shop"))
	foreign, err := e.API.ContainerCreate(t.Context(), &container.Config{Image: e.Binary.Tag(), Entrypoint: []string{"/kontiki", "idle"},
		Labels: map[string]string{daemon.LabelCluster: e.Config.ClusterID, daemon.LabelProject: "shop", daemon.LabelNode: "n2", daemon.LabelRole: "static", daemon.LabelManaged: "true"}},
		nil, nil, nil, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.API.ContainerRemove(context.Background(), foreign.ID, container.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	})
	before, err := e.InspectContainer(t.Context(), foreign.ID)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), name) {
		t.Errorf("ensure: %v", err)
	}
	if err := e.RemoveServer(t.Context(), "shop"); err != nil {
		t.Errorf("remove: %v", err)
	}
	after, err := e.InspectContainer(t.Context(), foreign.ID)
	if err != nil || after.Name != before.Name || after.State.Status != before.State.Status {
		t.Errorf("the foreign container is %+v, %v", after.State, err)
	}
	if len(e.servers(t)) != 0 {
		t.Error("it is listed as ours")
	}
}

func TestConcurrentEnsureCreatesOneServer(t *testing.T) {
	t.Parallel()
	e := open(t)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := e.EnsureServer(t.Context(), "shop", health, toolbox.DiscardProgress); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	e.only(t)
}

func TestRemoveServer(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	e.ensure(t, "blog")
	for range 2 { // removing a missing server succeeds
		if err := e.RemoveServer(t.Context(), "shop"); err != nil {
			t.Fatal(err)
		}
	}
	if c := e.only(t); c.Config.Labels[daemon.LabelProject] != "blog" {
		t.Errorf("left is %v", c.Config.Labels)
	}
	rec, err := e.ask("shop", "r1")
	if errs.CodeOf(err) != errs.Unavailable || rec.Body.Len() != 0 || len(rec.Header()) != 0 {
		t.Errorf("answered %d %q %v, %v", rec.Code, rec.Body, rec.Header(), err)
	}
}
