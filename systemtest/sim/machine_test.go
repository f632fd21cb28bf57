package sim

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/lock"
	"kontiki/internal/database/groups"
	"kontiki/internal/engine"
	"kontiki/internal/peer"
	"kontiki/internal/secret"
	"kontiki/internal/volume/lease"
	"kontiki/internal/volume/lease/leasetest"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/snapshot"
	"kontiki/internal/volume/snapshotter"
	"kontiki/internal/volume/transfer"
	"kontiki/internal/volume/trash"
)

// machine holds the state of a node's host, other than its containers and volumes. It survives restarts. The node's
// snapshots and leases are real files, in a directory that is named after the node.
type machine struct {
	stages     map[engine.Stage]stagedData // guarded by engines.mu
	pausedAt   time.Time                   // when a snapshot last paused or resumed a container; guarded by engines.mu
	engineBack time.Time                   // the engine is down until then; guarded by engines.mu
	stageLocks lock.Locks
	watchdog   *leasetest.Watchdog
	off        bool // used only by the fault schedule
}

// formWithEngines forms a cluster whose nodes run containers.
func (w *world) formWithEngines(shop shop) {
	keys, key, err := secret.Create("keys")
	if err != nil {
		w.t.Fatal(err)
	}
	w.engines = &engines{w: w, keys: keys, shop: shop, jobRuns: map[string]string{}}
	w.faults = slices.Concat(faults, engineFaults)
	for _, n := range w.nodes {
		n.machine = &machine{stages: map[engine.Stage]stagedData{},
			watchdog: &leasetest.Watchdog{Dir: filepath.Join(n.id, "lease"), Kill: nodeEngine{engines: w.engines, n: n}.killAll}}
	}
	w.form()
	w.propose(fsm.SecretKey{Key: key})
	s := w.nodes[0].fsm.State()
	w.engines.secrets = secret.NewSealer(secret.Config{Keys: keys, State: func() *fsm.State { return s }})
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
	propose := n.reporter().Propose
	snapshotStore, err := snapshot.Open(filepath.Join(n.id, "snapshots"))
	if err != nil {
		n.w.fatalf("start %s: %v", n.id, err)
	}
	snapshotStore.Space = func() (free, total int64, err error) { return 1 << 30, 2 << 30, nil }
	peers := peer.Members{Client: peer.Client{HTTP: n.net.Client()}, Addr: func(id string) (string, bool) { return id, true }}
	secrets := secret.NewSealer(secret.Config{Keys: e.keys, State: f.State})
	snapshots := &snapshotter.Snapshotter{Node: n.id, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e, Store: snapshotStore, Logger: logger,
		Peers: peers, Secrets: secrets}
	staging, err := transfer.OpenStaging(filepath.Join(n.id, "staging"), n.id)
	if err != nil {
		n.w.fatalf("start %s: %v", n.id, err)
	}
	n.volumes = &transfer.Volumes{Node: n.id, Replica: f, Propose: propose, Peers: peers, Engine: e, Read: snapshots.ReadVolumes, Staging: staging, Logger: logger}
	snapshots.ExportBackup = n.volumes.ExportQueued
	n.volumes.Serve(mux)
	snapshots.Serve(mux)
	keeper := lease.NewKeeper(lease.Config{Node: n.id, Dir: n.machine.watchdog.Dir, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e,
		Logger: logger, Sync: n.machine.watchdog.Sync})
	bin := &trash.Trash{Node: n.id, Replica: f, CatchUp: catchUp, Propose: propose, Engine: e, Logger: logger}
	n.recovery = &remote.Uploader{Storage: &remote.Storage{State: f.State, Secrets: secrets}, Node: n.id, Replica: f, CatchUp: catchUp, Propose: propose, Logger: logger}
	n.wg.Go(func() { snapshots.Run(ctx) })
	n.wg.Go(func() { keeper.Run(ctx) })
	n.wg.Go(func() { bin.Run(ctx) })
	link := &groups.Link{Node: n.id, Replica: f, Supervisor: e.FindSupervisor, OpenSecret: secrets.OpenSecret, Peers: peers.Do, Changed: func(string) {}, Logger: logger}
	link.Serve(mux)
	n.groupLink = link
	n.wg.Go(func() { link.Run(ctx) })
	e.leases = keeper
	return agent.Apps{Sources: composeUploads{uploads{n.disk}, e.shop}, Images: e, Containers: e, Output: e, Jobs: e, Secrets: secrets,
		Postgres: e, SealSecret: secrets.SealSecret,
		FindVolumes: e.FindVolumes, PutBack: n.volumes.Restore, Snapshot: snapshots.BeforeDeployment, PausedSince: snapshots.PausedSince, Builds: 2,
		Mask: func([]string) func(string) string { return strings.Clone }}
}

// engineFaults are the additional faults of nodes that run containers.
var engineFaults = []fault{
	{"power off", 2, func(w *world) bool {
		n := pick(w.rng, w.nodes...)
		was := n.machine.off
		n.powerOff()
		n.machine.off = was
		return true
	}},
	{"restart engine", 4, func(w *world) bool {
		pick(w.rng, w.nodes...).stopEngine(time.Duration(w.rng.IntN(15_000)) * time.Millisecond)
		return true
	}},
	{"crashes", 4, func(w *world) bool {
		w.engines.mu.Lock()
		defer w.engines.mu.Unlock()
		c := pick(w.rng, w.engines.containers...)
		if c != nil {
			w.book.logStep("%s crashes", c)
			c.kill()
		}
		return c != nil
	}},
}

// powerOff stops the process, the containers and the watchdog. The node stays off until off is reset or the world recovers.
func (n *node) powerOff() {
	n.kill()
	n.stopEngine(0)
	n.machine.off = true
	n.machine.watchdog.Stop(true)
}

// stopEngine stops the containers and the watchdog, and makes the engine unavailable for a while.
func (n *node) stopEngine(span time.Duration) {
	n.w.book.logStep("the engine of %s stops for %s", n.id, span)
	n.machine.watchdog.Stop(false)
	e := nodeEngine{engines: n.w.engines, n: n}
	e.mu.Lock()
	defer e.mu.Unlock()
	n.machine.engineBack, e.auditor.relocates = time.Now().Add(span), true
	for _, c := range e.local() {
		c.kill()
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
	for _, c := range e.containers {
		if c.node == e.n.id && c.running() && slices.Contains(ids, c.id) {
			if e.w.book.logEvent("%s is fenced", c); !e.w.recentlyFaulty() {
				e.auditor.checkStop(c)
			}
			c.kill()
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
	if err := e.do(ctx, func() error { return nil }); err != nil {
		return err
	}
	e.n.machine.watchdog.Start()
	return nil
}

func (e nodeEngine) RemoveWatchdog(ctx context.Context) error {
	return e.n.disk.do(ctx, func() error { e.n.machine.watchdog.Stop(false); return nil })
}

func (e nodeEngine) VolumeUsers(ctx context.Context, project string) (users []engine.VolumeUser, err error) {
	err = e.do(ctx, func() error {
		for _, c := range e.local() {
			if len(c.mounts) > 0 {
				users = append(users, engine.VolumeUser{ID: c.id, Project: c.d.Project, Deployment: c.d.ID})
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
