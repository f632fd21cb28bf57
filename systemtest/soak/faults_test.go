package soak

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"sync/atomic"
	"time"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// machine is a node with its own network namespace and engine.
type machine struct {
	*harness.Node
	host   *dockertest.Namespace
	engine *dockertest.Daemon
	disks  []*dockertest.Disk // the engine's and the node's, if a power-off loses unsynced writes
	proxy  string             // URL of the proxy that records the requests to its API
	faulty atomic.Bool        // from the start of a fault until the cluster has recovered
}

// useDisks restarts the machine's node and engine, each with its data on a disk of its own.
func (r *run) useDisks(m *machine) {
	m.Kill(r.t)
	m.disks = []*dockertest.Disk{m.engine.UseDisk(r.t), dockertest.NewDisk(r.t, m.Data())}
	r.t.Cleanup(func() {
		m.End(r.t)
		m.disks[1].Unmount(r.t)
	})
	m.Start(r.t)
	r.cluster.AwaitReady(r.t, m.Node)
}

// fault is a failure of one machine.
type fault struct {
	name, repair string
	begin, end   func(*run, *machine)
	// stopsContainers is false if the machine's containers keep running, unless Kontiki replaces them or their lease expires.
	stopsContainers bool
}

var (
	powerOff = &fault{name: "power off", repair: "boot", stopsContainers: true,
		begin: func(r *run, m *machine) {
			m.host.IP(r.t, "link set eth0 down")
			m.Kill(r.t)
			m.engine.PowerOff()
			for _, disk := range m.disks {
				disk.LoseUnsynced(r.t)
			}
		},
		end: func(r *run, m *machine) {
			m.host.IP(r.t, "link set eth0 up", "route replace default via "+dockertest.LANGateway.String())
			m.engine.PowerOn(r.t)
			m.Start(r.t)
		}}
	// A partition separates a machine from the other nodes. Visitors and the CLI still reach it.
	partition = &fault{name: "partition", repair: "reconnect",
		begin: func(r *run, m *machine) {
			m.host.Run(r.t, fmt.Sprintf(`table ip partition {
				chain in { type filter hook prerouting priority -300; iifname eth0 ip saddr != %[1]s drop; }
				chain out { type filter hook postrouting priority 300; oifname eth0 ip daddr != %[1]s drop; }
			}`+"\n", dockertest.LANGateway), "nft", "-f", "-")
		},
		end: func(r *run, m *machine) { m.host.Run(r.t, "", "nft", "delete table ip partition") }}
	engineStop = &fault{name: "stop the engine of", repair: "start the engine of", stopsContainers: true,
		begin: func(_ *run, m *machine) { m.engine.Stop() },
		end:   func(r *run, m *machine) { m.engine.Restart(r.t) }}
	engineCrash = &fault{name: "kill the engine of", repair: "start the engine of", stopsContainers: true,
		begin: func(_ *run, m *machine) { m.engine.Kill() },
		end:   engineStop.end}
	nodeCrash = &fault{name: "kill the node process of", repair: "start the node process of",
		begin: func(r *run, m *machine) { m.Kill(r.t) },
		end:   func(r *run, m *machine) { m.Start(r.t) }}

	// faults lists each fault as often as its weight.
	faults = []*fault{powerOff, powerOff, powerOff, partition, partition, partition, engineStop, engineCrash, nodeCrash}
)

// inject starts a fault, and returns the function that ends it.
func (r *run) inject(f *fault, m *machine) (end func()) {
	m.faulty.Store(true)
	r.mu.Lock()
	r.step.fault, r.step.victim = f, m
	if a := r.step.empty; a != nil {
		r.step.abandoned[abandonment{a.name, m.Name}] = 0
	}
	r.mu.Unlock()
	r.record("# %s %s", f.name, m.Name)
	f.begin(r, m)
	return func() {
		r.record("# %s %s", f.repair, m.Name)
		f.end(r, m)
	}
}

// removeVolume removes a Docker volume from a machine's engine, as soon as no container mounts it.
func (r *run) removeVolume(node, name string) {
	r.record("# remove volume %s from the engine of %s", name, node)
	r.await("the volume is removed", func() error {
		out, err := exec.CommandContext(r.ctx, "docker", "--host", r.machine(node).engine.Host, "volume", "rm", name).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// scheduleFault runs a random fault in the background, which begins before or during the step's operation. It prefers a
// machine on which the application runs.
func (r *run) scheduleFault(a *application) {
	f, m, length := pick(r, faults), pick(r, r.machines), pick(r, r.faultLengths)
	if preferred, volume := r.chance(60), pick(r, a.mounted()); preferred {
		m = r.owner(a, volume)
	}
	offset := time.Duration(r.random.Int64N(int64(16*time.Second))) - 5*time.Second
	r.step.direct = true
	r.background.Go(func() {
		if backoff.For(r.ctx, max(offset, 0)) == nil {
			defer r.inject(f, m)()
			_ = backoff.For(r.ctx, length) // after a violation, the fault ends early
		}
	})
	_ = backoff.For(r.ctx, max(-offset, 0)) // after a violation, the operation fails at once
}

// recover waits until the step's fault has ended and the cluster has no work in progress.
func (r *run) recover() {
	r.t.Helper()
	r.background.Wait()
	r.await("every operation ends", r.idle)
	for _, m := range r.machines {
		if m.faulty.Swap(false) || m.Name == r.step.drained {
			r.returned[m.Name] = now()
			r.caughtUp(m.Name)
		}
	}
	r.observeFailovers()
}

// stallLimit is how long a node may take to respond. After three seconds, the cluster treats it as away.
const stallLimit = 2 * time.Second

// watchStalls records that a node did not respond although it has no fault. On an overloaded machine, that is a
// partition which the test did not choose, and has the same consequences.
func (r *run) watchStalls(ctx context.Context, m *machine) {
	c := &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: r.cluster.TLS}}
	defer c.CloseIdleConnections()
	for last := time.Now(); backoff.For(ctx, 200*time.Millisecond) == nil; last = time.Now() {
		faulty := m.faulty.Load()
		res, err := c.Get(r.cluster.URL(m.Node) + "/healthz")
		if err == nil {
			_ = res.Body.Close() // only the response time matters
		}
		switch took := time.Since(last); {
		case faulty || m.faulty.Load() || ctx.Err() != nil:
		case err != nil:
			r.violation("%s does not respond: %v", m.Name, err)
			return
		case took > stallLimit:
			r.record("# %s stalled for %s", m.Name, took.Round(100*time.Millisecond))
			r.mu.Lock()
			r.stalled[m.Name] = now()
			r.mu.Unlock()
		}
	}
}

// stalledRecently reports whether a node has stalled during this step or shortly before. "" means any node.
func (r *run) stalledRecently(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, at := range r.stalled {
		if (node == "" || node == name) && at > r.step.began-10_000 {
			return true
		}
	}
	return false
}

// disturbed reports whether a command may fail, because of a fault or a stall.
func (r *run) disturbed() bool {
	return len(r.working()) < len(r.machines) || r.stalledRecently("")
}

// working returns the machines without a fault.
func (r *run) working() (machines []*machine) {
	for _, m := range r.machines {
		if !m.faulty.Load() {
			machines = append(machines, m)
		}
	}
	return machines
}
