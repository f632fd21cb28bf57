package docker

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/volume/lease"
)

// The watchdog survives its own crash, and kills a container with an expired lease while no node process runs.
func TestSystemWatchdogKillsContainersWithoutALease(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Container.Volumes, s.Snapshots.Every = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000
		s.Failover = fsm.FailoverPolicy{MaxLoss: 3_600_000, Lease: 600_000}
	})
	e.ensureApp(t, d, nil)

	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	log.DeployImage(t, d.Project, "n1", d.Spec)
	dir := t.TempDir()
	keeper := lease.NewKeeper(lease.Config{Node: "n1", Dir: dir, Replica: log, CatchUp: func(context.Context) error { return nil }, Propose: log.Propose, Engine: e, Logger: e.Config.Logger})
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { keeper.Run(ctx) })
	eventually(t, "the lease is held", func() bool { return log.State().Lease("n1").Expiry(d.Project) != 0 })
	stop()
	wg.Wait()
	if c := e.onlyApp(t); !c.State.Running || !c.HostConfig.RestartPolicy.IsNone() {
		t.Fatalf("the container is %s, with the restart policy %+v", c.State.Status, c.HostConfig.RestartPolicy)
	}

	watchdog := func() container.InspectResponse {
		found, err := e.FindContainers(t.Context(), daemon.Part{Role: daemon.RoleWatchdog})
		if err != nil || len(found) != 1 {
			t.Fatalf("there are %d watchdogs: %v", len(found), err)
		}
		return found[0]
	}
	pid := watchdog().State.Pid
	if pid <= 1 {
		t.Fatal("the watchdog is not running")
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	// Leases from another boot have expired.
	file := filepath.Join(dir, "leases.json")
	leases, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, bytes.ReplaceAll(leases, []byte(`"boot":"`), []byte(`"boot":"earlier-`)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the container is killed", func() bool { return !e.onlyApp(t).State.Running })
	if code, restarts := e.onlyApp(t).State.ExitCode, watchdog().RestartCount; code != 137 || restarts != 1 {
		t.Errorf("the container exited with code %d, after %d restarts of the watchdog", code, restarts)
	}
	if err := e.RemoveWatchdog(t.Context()); err != nil {
		t.Fatal(err)
	}
}
