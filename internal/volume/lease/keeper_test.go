package lease

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
)

const testLease = 45 * time.Second

// machine is node n1 with its engine and kernel. It runs the real keeper and the real watchdog's logic in virtual time.
type machine struct {
	t      *testing.T
	log    *fsmtest.Log
	dir    string
	keeper *Keeper
	stop   func() // ends the node process

	mu          sync.Mutex
	boot        string
	booted      time.Time
	running     map[string]bool // has an entry for each container
	noRestart   map[string]bool
	deployments map[string]string // of the containers that do not belong to the live deployment
	watchdog    *Watchdog         // nil unless it runs
	broken      bool              // the watchdog cannot be started
	partitioned bool
	slow        time.Duration // how long the engine takes to start a watchdog
	hung        bool          // requests to change a restart policy time out
	hungProject string        // requests to list this project's containers time out
	lists       int           // the number of requests to list containers
}

// onMachine runs a test on a machine that runs container "a" of project "db", which has automatic failover.
func onMachine(t *testing.T, test func(m *machine)) {
	synctest.Test(t, func(t *testing.T) {
		var nodes []fsm.Node
		for _, id := range []string{"n1", "n2", "n3"} {
			nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
		}
		m := &machine{t: t, log: fsmtest.New(t, fsm.DefaultSettings(), nodes...), dir: t.TempDir(), boot: "first", booted: time.Now(),
			running: map[string]bool{"a": true}, noRestart: map[string]bool{}}
		m.log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
		m.deploy(fsm.FailoverPolicy{MaxLoss: 3_600_000})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go every(ctx, checkInterval, func() {
			if w := m.currentWatchdog(); w != nil {
				w.enforce()
			}
		})
		m.start()
		defer func() { m.stop() }()
		m.after(time.Second, "a")
		test(m)
	})
}

func (m *machine) deploy(policy fsm.FailoverPolicy) { m.deployProject("db", policy) }

func (m *machine) deployProject(name string, policy fsm.FailoverPolicy) {
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, policy
	m.log.DeployImage(m.t, name, "n1", spec)
}

// start starts the node process.
func (m *machine) start() {
	reach := func(context.Context) (err error) {
		m.set(func() {
			if m.partitioned {
				err = errors.New("no leader")
			}
		})
		return err
	}
	k := NewKeeper(Config{Node: "n1", Dir: m.dir, Replica: m.log, CatchUp: reach, Propose: m.log.Propose, Engine: m, Logger: slog.New(slog.DiscardHandler)})
	k.sync = func(context.Context, string) (Instant, error) {
		if w := m.currentWatchdog(); w != nil {
			return w.Sync()
		}
		return Instant{}, errors.New("the watchdog is not running")
	}
	k.clock = m.Now
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { k.Run(ctx) })
	m.keeper, m.stop = k, func() { cancel(); wg.Wait() }
}

func (m *machine) set(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *machine) currentWatchdog() (w *Watchdog) {
	m.set(func() { w = m.watchdog })
	return w
}

// after lets time pass, and checks which containers run.
func (m *machine) after(d time.Duration, want ...string) {
	m.t.Helper()
	synctest.Sleep(d)
	var got []string
	m.set(func() {
		for id, running := range m.running {
			if running {
				got = append(got, id)
			}
		}
	})
	if slices.Sort(got); !slices.Equal(got, want) {
		m.t.Fatalf("the running containers are %v, want %v", got, want)
	}
}

// untilExpiry returns the time until the lease expires according to the state.
func (m *machine) untilExpiry() time.Duration {
	return time.Until(m.log.State().Lease("n1").Expiry("db").Std())
}

// run starts a container as the engine does.
func (m *machine) run(id string) error {
	m.set(func() { m.running[id] = false })
	if m.keeper.Active() {
		if err := m.keeper.Admit(m.t.Context(), engine.VolumeUser{ID: id, Project: "db"}); err != nil {
			return err
		}
	}
	m.set(func() { m.running[id] = true })
	return nil
}

func (m *machine) Now() (i Instant, _ error) {
	m.set(func() { i = Instant{m.boot, time.Since(m.booted)} })
	return i, nil
}

func (m *machine) Signal(containers []string, kill bool) (found int, _ error) {
	m.set(func() {
		for _, id := range containers {
			if m.running[id] {
				found, m.running[id] = found+1, !kill
			}
		}
	})
	return found, nil
}

func (m *machine) EnsureWatchdog(ctx context.Context, _ string, _ func(context.Context, string, string) error) (err error) {
	var delay time.Duration
	m.set(func() { delay = m.slow })
	if err := backoff.For(ctx, delay); err != nil {
		return err
	}
	m.set(func() {
		if m.broken {
			err = errors.New("cannot start")
		} else if m.watchdog == nil {
			m.watchdog = &Watchdog{dir: m.dir, host: m, logger: slog.New(slog.DiscardHandler)}
			m.watchdog.grants.Store(&grants{})
		}
	})
	return err
}

func (m *machine) RemoveWatchdog(context.Context) error {
	m.set(func() { m.watchdog = nil })
	return nil
}

func (m *machine) VolumeUsers(ctx context.Context, project string) (users []engine.VolumeUser, err error) {
	var hung bool
	if m.set(func() { m.lists, hung = m.lists+1, m.hungProject != "" && (project == "" || project == m.hungProject) }); hung {
		return nil, errors.Join(backoff.For(ctx, 20*time.Second), errors.New("the engine does not respond"))
	}
	if project != "db" && project != "" {
		return nil, nil
	}
	s := m.log.State()
	live := s.ActiveOf(s.Project("db")).ID
	m.set(func() {
		if m.slow > testLease {
			err = errors.New("the engine does not respond")
		}
		for id := range m.running {
			users = append(users, engine.VolumeUser{ID: id, Project: "db", Deployment: cmp.Or(m.deployments[id], live)})
		}
	})
	return users, err
}

func (m *machine) SetAutoRestart(ctx context.Context, id string, enabled bool) error {
	var hung bool
	if m.set(func() { hung = m.hung }); hung {
		return errors.Join(backoff.For(ctx, 20*time.Second), errors.New("the engine does not respond"))
	}
	m.set(func() { m.noRestart[id] = !enabled })
	return nil
}

func (m *machine) KillContainer(_ context.Context, id string) error {
	_, err := m.Signal([]string{id}, true)
	return err
}

func TestContainersStopWhenTheLeaseExpires(t *testing.T) {
	for name, fail := range map[string]func(m *machine){
		"the node process ends":           func(m *machine) { m.stop() },
		"the node is partitioned":         func(m *machine) { m.set(func() { m.partitioned = true }) },
		"the watchdog cannot be replaced": func(m *machine) { m.set(func() { m.watchdog, m.broken = nil, true }) },
		"a partitioned node's watchdog is removed": func(m *machine) {
			m.set(func() { m.watchdog, m.partitioned = nil, true })
		},
	} {
		t.Run(name, func(t *testing.T) {
			onMachine(t, func(m *machine) {
				if err := m.run("job"); err != nil {
					m.t.Fatal(err)
				}
				m.after(2*testLease, "a", "job")
				fail(m)
				m.after(m.untilExpiry()-time.Second, "a", "job")
				m.after(3 * time.Second)
				if err := m.run("a"); errs.CodeOf(err) != errs.Unavailable {
					m.t.Fatalf("a start without a lease returned %v", err)
				}
				m.set(func() {
					if !m.noRestart["a"] || !m.noRestart["job"] {
						m.t.Errorf("the engine may restart containers: %v", m.noRestart)
					}
				})
			})
		})
	}
}

func TestTheLeaseCoversARecreatedContainer(t *testing.T) {
	for _, partitioned := range []bool{false, true} {
		onMachine(t, func(m *machine) {
			m.set(func() { m.running, m.partitioned = map[string]bool{"recreated": true}, partitioned })
			m.after(testLease/renewalsPerLease, "recreated")
			m.stop()
			m.after(m.untilExpiry() + time.Second)
			if !m.noRestart["recreated"] {
				m.t.Error("the engine may restart the container")
			}
		})
	}
}

// The state of a node without a leader may be outdated, and the container may be a replicated database.
func TestAContainerOfAnUnknownDeploymentIsNotAddedToTheLease(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.set(func() { m.running["b"], m.deployments, m.partitioned = true, map[string]string{"b": fsm.NewID()}, true })
		m.after(2*testLease, "b")
	})
}

func TestAChangedRestartPolicyIsReverted(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.set(func() { m.noRestart["a"] = false })
		m.after(testLease, "a")
		if m.stop(); !m.noRestart["a"] {
			m.t.Error("the engine may restart the container")
		}
	})
}

func TestUnchangedContainersCostOneListPerRenewal(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.deployProject("other", fsm.FailoverPolicy{MaxLoss: 3_600_000})
		m.after(time.Second, "a")
		synced := filepath.Join(m.dir, containersFile)
		if err := os.Remove(synced); err != nil {
			m.t.Fatal(err)
		}
		lists := func() (n int) {
			m.set(func() { m.lists = 0 })
			m.after(testLease, "a")
			m.set(func() { n = m.lists })
			return n
		}
		if n := lists(); n > renewalsPerLease {
			m.t.Errorf("%d list requests for %d renewals", n, renewalsPerLease)
		}
		if _, err := os.Stat(synced); err == nil {
			m.t.Error("the unchanged containers were written again")
		}
		m.deploy(fsm.FailoverPolicy{})
		m.deployProject("other", fsm.FailoverPolicy{})
		if m.after(time.Second, "a"); lists() > 0 {
			m.t.Error("a node without leases lists its containers")
		}
	})
}

func TestAHungEngineDelaysNoRenewal(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.set(func() { m.hungProject = "db" })
		for range 2 * testLease / time.Second {
			if m.after(time.Second, "a"); m.untilExpiry() < testLease-testLease/renewalsPerLease-time.Second {
				m.t.Fatalf("the lease expires in %s", m.untilExpiry())
			}
		}
	})
}

func TestLeaseOutlastsANodeRestart(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.stop()
		m.after(testLease-10*time.Second, "a")
		m.set(func() { m.slow = 3 * testLease }) // an upgrade replaces the watchdog, on an engine that hangs
		m.start()
		m.after(4*testLease, "a")
	})
}

func TestARestartedNodeKillsNothingBeforeItsLeaseExpires(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.stop()
		m.set(func() { m.watchdog, m.broken = nil, true })
		m.start()
		m.after(m.untilExpiry()-time.Second, "a")
		m.after(3 * time.Second)
	})
}

func TestANewLeaseOnAHungEngineLetsNoOtherExpire(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.set(func() { m.hungProject = "other" })
		m.deployProject("other", fsm.FailoverPolicy{MaxLoss: 3_600_000, Lease: 15_000})
		m.after(2*testLease, "a")
		now, _ := m.Now()
		if m.untilExpiry() <= 0 || m.log.State().Lease("n1").Expiry("other") != 0 || now.until(m.keeper.snapshot()["other"].Expires) == 0 {
			m.t.Errorf("the state has %+v, and the node %+v", m.log.State().Lease("n1"), m.keeper.snapshot())
		}
		m.set(func() { m.hungProject = "" })
		if m.after(testLease, "a"); m.log.State().Lease("n1").Expiry("other") == 0 {
			m.t.Error("the lease was not acquired once the engine responded")
		}
	})
}

func TestARevokedLeaseOnAHungEngineLetsNoOtherExpire(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.log.Must(m.t, fsm.ClusterLevel{Level: fsm.Level9})
		m.deployProject("other", fsm.FailoverPolicy{})
		m.set(func() { m.hungProject = "other" })
		m.failOver("other")
		m.after(2*testLease, "a")
		if l := m.log.State().Lease("n1"); m.untilExpiry() <= 0 || !slices.Equal(l.Revoked, []string{"other"}) {
			m.t.Errorf("the lease is %+v", l)
		}
		m.set(func() { m.hungProject = "" })
		if m.after(testLease, "a"); len(m.log.State().Lease("n1").Revoked) > 0 {
			m.t.Error("the node has not confirmed that it stopped the containers")
		}
	})
}

func TestWhatHasFailedOverIsStoppedWithoutAWatchdog(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.deploy(fsm.FailoverPolicy{})
		m.after(2*time.Second, "a")
		m.stop()
		m.deployProject("other", fsm.FailoverPolicy{MaxLoss: 3_600_000})
		m.failOver("db")
		m.set(func() { m.watchdog, m.broken = nil, true })
		m.start()
		m.after(time.Second)
	})
}

func TestALeaseThatCannotBeWrittenExpires(t *testing.T) {
	onMachine(t, func(m *machine) {
		obstacle := filepath.Join(m.dir, fileName+".new", "full")
		if err := os.MkdirAll(obstacle, 0o700); err != nil {
			m.t.Fatal(err)
		}
		if m.after(2 * testLease); m.untilExpiry() > 0 {
			m.t.Error("the leader would not fail over the service that the watchdog has killed")
		}
		if err := os.RemoveAll(filepath.Dir(obstacle)); err != nil {
			m.t.Fatal(err)
		}
		if err := m.run("a"); err != nil {
			m.t.Error(err)
		}
	})
}

func TestNothingStartsAfterARebootWithoutARenewal(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.stop()
		m.set(func() { m.boot, m.booted, m.running["a"], m.partitioned = "second", time.Now(), false, true })
		m.start()
		if err := m.run("a"); errs.CodeOf(err) != errs.Unavailable {
			m.t.Fatalf("a start without a lease returned %v", err)
		}
		m.set(func() { m.partitioned = false })
		if err := m.run("a"); err != nil {
			m.t.Fatal(err)
		}
		m.after(2*testLease, "a")
	})
}

func TestLeasesAreRenewedAfterAPowerFailureEmptiedTheirFile(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.stop()
		m.set(func() { m.boot, m.booted, m.running["a"], m.watchdog = "second", time.Now(), false, nil })
		if err := os.Truncate(filepath.Join(m.dir, fileName), 0); err != nil {
			m.t.Fatal(err)
		}
		m.start()
		if err := m.run("a"); err != nil {
			m.t.Fatal(err)
		}
		m.after(2*testLease, "a")
	})
}

func TestADamagedLeaseHasExpired(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"empty":     func(path string) error { return os.Truncate(path, 0) },
		"truncated": func(path string) error { return os.Truncate(path, 20) },
		"missing":   os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			onMachine(t, func(m *machine) {
				if err := m.run("job"); err != nil {
					m.t.Fatal(err)
				}
				m.stop()
				m.set(func() { m.boot, m.booted, m.watchdog, m.partitioned = "second", time.Now(), nil, true })
				if err := damage(filepath.Join(m.dir, fileName)); err != nil {
					m.t.Fatal(err)
				}
				dockerStart := func() { m.set(func() { m.running["a"], m.running["job"] = true, true }) }

				// The engine starts the watchdog, and the node is down.
				w := NewWatchdog(m.dir, m, slog.New(slog.DiscardHandler))
				m.set(func() { m.watchdog = w })
				for range 2 {
					if _, err := w.Sync(); err != nil {
						m.t.Fatal(err)
					}
					dockerStart()
					m.after(time.Second)
				}

				// The node runs without a leader or a watchdog.
				m.set(func() { m.watchdog, m.broken = nil, true })
				m.start()
				dockerStart()
				m.after(2 * time.Second)

				m.set(func() { m.broken, m.partitioned = false, false })
				if err := m.run("a"); err != nil {
					m.t.Fatal(err)
				}
				m.after(2*testLease, "a")
			})
		})
	}
}

func TestDisablingReleasesTheLeaseOnlyOnceCommitted(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.set(func() { m.partitioned = true })
		m.deploy(fsm.FailoverPolicy{})
		m.after(testLease + time.Second)
		m.set(func() { m.partitioned = false })
		m.after(2 * time.Second)
		if err := m.run("a"); err != nil {
			m.t.Fatal(err)
		}
		m.stop()
		m.after(2*testLease, "a")
		m.set(func() {
			if m.noRestart["a"] || m.watchdog != nil || m.keeper.Active() {
				m.t.Errorf("the lease is still enforced: %+v", m.log.State().Lease("n1"))
			}
		})
	})
}

func TestReleasingALeaseOnAHungEngineLetsNoOtherExpire(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.deploy(fsm.FailoverPolicy{MaxLoss: 3_600_000, Lease: 15_000})
		m.after(time.Second, "a")
		m.set(func() { m.hung = true })
		if err := m.keeper.write(func(all grants) { all["released"] = grant{Containers: []string{"b"}} }); err != nil {
			m.t.Fatal(err)
		}
		m.after(testLease, "a")
		if _, held := m.keeper.snapshot()["released"]; held {
			m.t.Error("the lease was not released")
		}
	})
}

func TestTheRestartPolicyIsRestoredOnceTheEngineResponds(t *testing.T) {
	for _, enabledAgain := range []bool{false, true} {
		onMachine(t, func(m *machine) {
			m.set(func() { m.hung = true })
			m.deploy(fsm.FailoverPolicy{})
			m.after(2*testLease, "a")
			if enabledAgain {
				m.stop() // so that the keeper next sees the lease and the engine together
				m.deploy(fsm.FailoverPolicy{MaxLoss: 3_600_000})
				m.set(func() { m.hung = false })
				if err := m.keeper.renew(m.t.Context()); err != nil {
					m.t.Fatal(err)
				}
			} else {
				m.set(func() { m.hung = false })
				m.after(testLease, "a")
			}
			m.set(func() {
				if m.noRestart["a"] != enabledAgain || (m.watchdog != nil) != enabledAgain {
					m.t.Errorf("enabled again: %t: restart is disabled for %v, and the watchdog is %v", enabledAgain, m.noRestart, m.watchdog)
				}
			})
		})
	}
}

// The leader waits only for the shorter lease as soon as it is committed, even if the node never learns of the commit.
func TestAShorterLeaseAppliesBeforeItIsCommitted(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.log.Interrupt(nil, func(cmd fsm.Command) error {
			m.set(func() { m.partitioned = true })
			return errors.New("the response was lost")
		})
		m.deploy(fsm.FailoverPolicy{MaxLoss: 3_600_000, Lease: 15_000})
		m.after(time.Second, "a")
		if left := m.untilExpiry(); left > 15*time.Second {
			m.t.Fatalf("the lease expires in %s", left)
		}
		m.after(m.untilExpiry() + time.Second)
	})
}

func TestAReturningNodeStopsWhatHasFailedOver(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.deploy(fsm.FailoverPolicy{})
		m.after(2*time.Second, "a")
		m.stop()
		m.failOver("db")
		if err := m.run("b"); errs.CodeOf(err) != errs.Unavailable {
			m.t.Fatalf("a start after the failover returned %v", err)
		}
		m.start()
		m.after(time.Second)
		if l := m.log.State().Lease("n1"); len(l.Revoked) > 0 {
			m.t.Errorf("the lease is %+v", l)
		}
	})
}

// failOver fails a project over to n2.
func (m *machine) failOver(project string) {
	m.log.Must(m.t, fsm.SnapshotCreate{Project: project})
	ref, id := m.log.State().VolumeSnapshot(project, 1).Ref(), fsm.NewID()
	m.log.Must(m.t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: ref, Node: "n2"},
		fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.FailoverStart{ID: id, Project: project, From: "n1"}, fsm.FailoverReport{Project: project, ID: id})
}

func TestTheEngineNeverRestartsWhatHasFailedOver(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.stop()
		m.after(2 * testLease)
		// A volume that is no longer used stays on the node.
		spec := m.log.State().ActiveOf(m.log.State().Project("db")).Spec
		withOld := spec
		withOld.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "old", Path: "/old"}}
		m.log.DeployImage(m.t, "db", "n1", withOld)
		m.log.DeployImage(m.t, "db", "n1", spec)
		m.failOver("db")
		// The node confirms the revocation, and dies before it has released the lease locally.
		m.log.Must(m.t, fsm.LeaseRenew{Node: "n1", Seen: m.log.State().Lease("n1").ModifyIndex})
		m.start()
		m.after(time.Second)
		m.set(func() {
			if !m.noRestart["a"] || m.watchdog != nil {
				m.t.Errorf("restart is disabled for %v, and the watchdog is %v", m.noRestart, m.watchdog)
			}
		})
	})
}
