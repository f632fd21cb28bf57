package sim

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/internal/secret"
	"kontiki/internal/volume/lease"
	"kontiki/internal/volume/snapshot"
	"kontiki/internal/volume/snapshotter"
	"kontiki/internal/volume/trash"
)

// machine holds the state of a node's host, other than its containers and volumes. It survives restarts. The node's
// snapshots and leases are real files, in a directory that is named after the node.
type machine struct {
	stages     map[engine.Stage]stagedData // guarded by engines.mu
	stageLocks lock.Locks
	watchdog   *lease.MemoryWatchdog
	off        bool // used only by the fault schedule
}

// formWithEngines forms a cluster whose nodes run containers.
func (w *world) formWithEngines() {
	keys, key, err := secret.Create("keys")
	if err != nil {
		w.t.Fatal(err)
	}
	w.engines = &engines{w: w, keys: keys, spec: fsm.DefaultSpec(), containers: map[[2]string]*container{}}
	for _, n := range w.nodes {
		n.machine = &machine{stages: map[engine.Stage]stagedData{},
			watchdog: &lease.MemoryWatchdog{Dir: filepath.Join(n.id, "lease"), Kill: nodeEngine{engines: w.engines, n: n}.killAll}}
	}
	w.form()
	w.propose(fsm.SecretKey{Key: key})
}

// startEngine starts the controllers of the node's volumes, as package node does, and returns the agent's dependencies.
func (n *node) startEngine(ctx context.Context, mux *http.ServeMux, logger *slog.Logger) agent.Apps {
	c, f, e := n.cluster, n.fsm, nodeEngine{engines: n.w.engines, n: n}
	catchUp := func(ctx context.Context) error {
		index, err := c.ReadIndex(ctx)
		if err != nil {
			return err
		}
		return f.Wait(ctx, index)
	}
	propose := proposer{c, n.seam, "report"}.Propose
	store, err := snapshot.Open(filepath.Join(n.id, "snapshots"))
	if err != nil {
		n.w.fatalf("start %s: %v", n.id, err)
	}
	store.Space = func() (free, total int64, err error) { return 1 << 30, 2 << 30, nil }
	snapshots := &snapshotter.Snapshotter{Node: n.id, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e, Store: store, Logger: logger,
		Peers:   peer.Members{Client: peer.Client{HTTP: n.net.Client()}, Addr: func(id string) (string, bool) { return id, true }},
		Secrets: secret.NewSealer(secret.Config{Keys: e.keys, State: f.State})}
	snapshots.Serve(mux)
	keeper := lease.NewKeeper(lease.Config{Node: n.id, Dir: n.machine.watchdog.Dir, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e,
		Logger: logger, Memory: n.machine.watchdog})
	bin := &trash.Trash{Node: n.id, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e, Logger: logger}
	n.wg.Go(func() { snapshots.Run(ctx) })
	n.wg.Go(func() { keeper.Run(ctx) })
	n.wg.Go(func() { bin.Run(ctx) })
	e.leases = keeper
	return agent.Apps{Sources: composeUploads{uploads{n.disk}}, Images: e, Containers: e, Output: e, FindVolumes: e.FindVolumes,
		Snapshot: snapshots.BeforeDeployment, Builds: 2}
}

// powerOff stops the process, the containers and the watchdog. The node stays off until off is reset.
func (n *node) powerOff() {
	n.kill()
	n.machine.off = true
	n.machine.watchdog.Stop(true)
	e := n.w.engines
	e.mu.Lock()
	defer e.mu.Unlock()
	for at, c := range e.containers {
		c.stopped = c.stopped || at[0] == n.id
	}
}

func (n *node) hasPower() bool { return n.machine == nil || !n.machine.off }

// killAll stops those of the node's containers that are listed and running, and returns their number.
func (e nodeEngine) killAll(ids []string) (killed int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.kill(ids)
}

func (e nodeEngine) kill(ids []string) (killed int) {
	for at, c := range e.containers {
		if len(ids) > 0 && at[0] == e.n.id && c.running() && slices.Contains(ids, containerID(c.d.ID)) {
			c.stopped = true
			killed++
			e.w.tally.count("containers fenced")
		}
	}
	return killed
}

func (e nodeEngine) KillContainer(ctx context.Context, id string) error {
	return e.do(ctx, func() error { e.kill([]string{id}); return nil })
}

func (e nodeEngine) EnsureWatchdog(ctx context.Context, _ string, _ func(context.Context, string, string) error) error {
	return e.n.disk.do(ctx, func() error { e.n.machine.watchdog.Start(); return nil })
}

func (e nodeEngine) RemoveWatchdog(ctx context.Context) error {
	return e.n.disk.do(ctx, func() error { e.n.machine.watchdog.Stop(false); return nil })
}

func (e nodeEngine) VolumeUsers(ctx context.Context, project string) (users []engine.VolumeUser, err error) {
	err = e.do(ctx, func() error {
		for _, c := range e.list() {
			if c.Project == project && len(e.containers[e.key(c.Deployment)].mounts) > 0 {
				users = append(users, engine.VolumeUser{ID: c.Container, Project: project, Deployment: c.Deployment})
			}
		}
		return nil
	})
	return users, err
}

// SetAutoRestart changes nothing, because these engines never restart a container.
func (e nodeEngine) SetAutoRestart(ctx context.Context, _ string, _ bool) error {
	return e.do(ctx, func() error { return nil })
}
