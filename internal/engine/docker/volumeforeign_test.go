package docker

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

func TestForeignContainersThatMountAVolume(t *testing.T) {
	testtier.Slow(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bin, err := wholeBinary()
	check(err)
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	d.Attached = fsm.EnginePostgres
	own, names := e.ensureApp(t, d, nil).Container, []string{"data"}
	data, err := e.API.VolumeInspect(t.Context(), e.VolumeName(d.Project, "data"))
	check(err)

	// run starts a container as an operator would, and returns its name.
	run := func(name, image, program string, host container.HostConfig) string {
		t.Helper()
		name += "-" + strings.ToLower(e.Config.ClusterID)
		c, err := e.API.ContainerCreate(t.Context(), &container.Config{Image: image, Entrypoint: []string{program}, Cmd: []string{"sleep"}}, &host, nil, nil, name)
		check(err)
		t.Cleanup(func() { dockertest.Remove(t, "", name) })
		check(e.API.ContainerStart(t.Context(), c.ID, container.StartOptions{}))
		return name
	}
	refused := func(what, name string, err error) {
		t.Helper()
		if errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "docker stop "+name) {
			t.Errorf("%s beside %s: %v", what, name, err)
		}
	}
	image, postgres := d.Artifact.Image.ID, dockertest.App(t)+":/postgres:ro"
	run("reader", image, "/postgres", container.HostConfig{Binds: []string{data.Name + ":/data:ro", postgres}})
	run("monitor", image, "/app", container.HostConfig{Binds: []string{filepath.Dir(filepath.Dir(data.Mountpoint)) + ":/volumes"}})
	sftp := run("sftp", image, "/app", container.HostConfig{VolumesFrom: []string{own}})
	committed := run("committed", e.commit(t, own, "committed-"+own[:12]), "/app", container.HostConfig{VolumesFrom: []string{own}})

	refused("the check", "", e.CheckForeignWriters(t.Context(), d.Project, names))
	check(e.CheckForeignWriters(t.Context(), d.Project, []string{"missing"}))
	archive, err := e.archive(t, names, func() error {
		for _, name := range []string{sftp, committed} {
			if c, err := e.InspectContainer(t.Context(), name); err != nil || c.State.Paused {
				t.Errorf("the snapshot has paused %s: %v", name, err)
			}
		}
		return nil
	})
	check(err)
	restore := func() error { return e.FillVolumes(t.Context(), d, names, bytes.NewReader(archive.Bytes())) }
	e.stopApp(t, d)
	refused("a restore", committed, restore()) // the engine lists the newest container first
	dockertest.Stop(t, "", committed)
	refused("a restore", sftp, restore())
	dockertest.Pause(t, "", sftp)
	refused("a restore, while it is paused,", sftp, restore())
	check(e.API.ContainerUnpause(t.Context(), sftp))

	own = e.ensureApp(t, d, nil).Container // the database's image runs no server in the other containers
	server := run("server", image, "/postgres", container.HostConfig{Binds: []string{data.Name + ":/data", postgres}})
	e.ensureApp(t, d, nil) // it is running already
	dockertest.Stop(t, "", own)
	_, err = e.EnsureContainer(t.Context(), d, nil)
	refused("a restart", server, err)
	e.stopApp(t, d)
	_, err = e.EnsureContainer(t.Context(), d, nil)
	refused("a start", server, err)

	dockertest.Stop(t, "", server)
	program, err := os.ReadFile(dockertest.App(t))
	check(err)
	check(os.WriteFile(filepath.Join(data.Mountpoint, "postgres"), program, 0o755))
	session, err := e.StartRun(t.Context(), d, nil, api.ExecCommand{Entrypoint: "/data/postgres", Args: []string{"sleep"}})
	check(err)
	if _, err = e.EnsureContainer(t.Context(), d, nil); err == nil || !strings.Contains(err.Error(), "a kontiki run session runs another database server") {
		t.Errorf("a start beside a session's server: %v", err)
	}
	check(session.Close())
	session, err = e.StartRun(t.Context(), d, nil, api.ExecCommand{Entrypoint: "/app", Args: []string{"sleep"}})
	check(err)
	e.ensureApp(t, d, nil)
	check(session.Close())
	dockertest.Stop(t, "", sftp)
	bound := run("bound", image, "/app", container.HostConfig{Binds: []string{data.Mountpoint + ":/data"}})
	refused("the check", bound, e.CheckForeignWriters(t.Context(), d.Project, names))
	dockertest.Stop(t, "", bound)
	check(e.CheckForeignWriters(t.Context(), d.Project, names))
	e.stopApp(t, d)
	check(restore())
}
