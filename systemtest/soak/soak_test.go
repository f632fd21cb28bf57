// Package soak runs random user operations and faults against three real nodes with default settings, and compares the
// outcome with an independent model.
//
// A run is a sequence of steps. Each step is one operation (*operations_test.go) on one application (applications_test.go),
// often with a fault on one machine (faults_test.go). Visitors write to the applications throughout. The model checks that:
//
//   - acknowledged data is present, unless a restore, a deletion or a failover's alert named its loss (store_test.go);
//   - each database and volume has one writer at a time (processes_test.go);
//   - only the operation or a fault stops a process (checkRestarts);
//   - the status agrees with real requests (agrees, watchStatus);
//   - every operation ends, and succeeds unless there is a fault (idle, succeeded).
//
// The seed determines each step's choices. It does not determine timing, so a fault can meet an operation in another phase,
// and later steps then start from another state.
package soak

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The soak test for CI has two applications, and faults that end before a node is lost. Its seed gives a deployment during a
// power-off, a move, a new variable, a restore during a partition, and a failing deployment.
func TestSystemSoak(t *testing.T) {
	if harness.InNamespace(t) {
		soak(t, options{seed: 62729, steps: 5, names: []string{shop, wiki}, faultLengths: []time.Duration{5 * time.Second}})
	}
}

type options struct {
	seed         uint64
	steps        int           // 0 for no limit
	duration     time.Duration // no step starts after it; 0 for no limit
	hold         time.Duration // how long the cluster keeps running after a failure
	names        []string      // of the applications
	favored      []string      // names of the operations to run more often
	disks        bool          // whether a power-off loses unsynced writes, which requires loop devices
	faultLengths []time.Duration
}

// faultShare is the percentage of steps with a random fault.
const faultShare = 40

// run is one soak test. Its watchers and visitors use only the fields that do not change, and those under mu.
type run struct {
	options
	t            *testing.T
	ctx          context.Context // canceled by the first violation
	cancel       context.CancelFunc
	dir          string   // the user's working directory
	output       *os.File // of all commands
	cluster      *harness.Cluster
	machines     []*machine
	clients      map[*machine]*client.Client
	applications []*application
	visitors     []*visitor
	processes    *processTable
	background   sync.WaitGroup // the step's random fault

	random            *rand.Rand         // of the step
	versions, sources int                // created so far
	recipient         string             // the public key for backups
	backup            *backup            // the newest
	returned          map[string]instant // when each node's last fault or drain ended

	mu        sync.Mutex
	step      *step
	commands  []string
	stalled   map[string]instant   // the last stall of each node
	failovers map[string]*failover // by ID
}

// step is what has happened in the current step.
type step struct {
	number   int
	began    instant
	direct   bool            // the CLI bypasses the proxies
	partial  bool            // the operation had nothing to act on, or came too late
	failures int             // commands that failed
	planned  map[string]bool // the services that the operation may stop, as application/role
	drained  string          // the node that the operation drains

	// These fields are under run.mu.
	fault     *fault
	victim    *machine
	routes    map[string]bool
	abandoned map[abandonment]instant // when the node caught up, or 0 until then
	empty     *application            // see setEmpty
}

func soak(t *testing.T, o options) {
	r := startRun(t, o)
	for _, a := range r.applications {
		r.create(a, r.chance(50), len(o.faultLengths) > 1 && r.chance(40))
	}
	for _, a := range r.applications {
		r.verify(a)
	}
	counts, began := map[string]int{}, time.Now()
	for n := 1; (o.steps == 0 || n <= o.steps) && (o.duration == 0 || time.Since(began) < o.duration); n++ {
		counts[r.runStep(n)]++
	}
	for _, a := range r.applications { // so that its data is checked
		for a.live.stopped {
			start(r, a)
			r.verify(a)
		}
	}
	r.cluster.AwaitEqual(t)
	writes := 0
	for _, v := range r.visitors {
		writes += len(v.store.matching(func(write) bool { return true }))
	}
	t.Logf("seed %d: %d steps in %s, %d acknowledged writes; operations: %v", o.seed, r.step.number, time.Since(began).Round(time.Second), writes, counts)
}

// runStep runs one operation and all checks, and returns the operation's name.
func (r *run) runStep(number int) string {
	r.beginStep(number)
	a := pick(r, r.applications)
	op := r.pickOperation(a)
	r.record("# step %d: %s (%s)", number, op.name, a.name)
	before, live := r.processes.list(), map[string]config{}
	for _, a := range r.applications {
		live[a.name] = a.live
	}
	if r.chance(faultShare) && !op.ownFault {
		r.scheduleFault(a)
	}
	op.run(r, a)
	r.recover()
	for _, a := range r.applications {
		r.verify(a)
	}
	r.checkRestarts(before, live)
	r.checkRoutes(op)
	return op.name
}

// beginStep gives each step its own random numbers, so that a retry in one step does not change the choices of the next.
func (r *run) beginStep(number int) {
	r.random = rand.New(rand.NewPCG(r.seed, uint64(number)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.step = &step{number: number, began: now(), planned: map[string]bool{}, routes: map[string]bool{}, abandoned: map[abandonment]instant{}}
}

func (r *run) pickOperation(a *application) operation {
	var weighted []operation
	all := operations
	if a.name == bank {
		all = slices.Concat(all, databaseOperations)
	}
	if r.steps == 0 {
		all = slices.Concat(all, longOperations)
	}
	for _, op := range all {
		if slices.Contains(r.favored, op.name) {
			op.weight = 200
		}
		weighted = append(weighted, slices.Repeat([]operation{op}, op.weight)...)
	}
	for {
		if op := pick(r, weighted); op.applies(a) {
			return op
		}
	}
}

func pick[T any](r *run, from []T) T { return from[r.random.IntN(len(from))] }

func (r *run) chance(percent int) bool { return r.random.IntN(100) < percent }

func (r *run) machine(name string) *machine {
	return r.machines[slices.IndexFunc(r.machines, func(m *machine) bool { return m.Name == name })]
}

func (r *run) application(name string) *application {
	return r.applications[slices.IndexFunc(r.applications, func(a *application) bool { return a.name == name })]
}

// record adds a line to the list of commands. Faults and observations are comments.
func (r *run) record(format string, args ...any) {
	line := fmt.Sprintf("%-70s # %s", strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " "), now())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, line)
	if testing.Verbose() {
		fmt.Fprintln(r.t.Output(), line)
	}
}

// violation fails the test from a watcher.
func (r *run) violation(format string, args ...any) {
	r.t.Errorf("at %s: %s", now(), fmt.Sprintf(format, args...))
	r.cancel()
}

// startRun starts the cluster, the visitors and the watchers.
func startRun(t *testing.T, o options) *run {
	r := &run{options: o, t: t, clients: map[*machine]*client.Client{}, returned: map[string]instant{}, stalled: map[string]instant{}, failovers: map[string]*failover{}}
	r.ctx, r.cancel = context.WithCancel(t.Context())
	r.beginStep(0)
	var err error
	r.dir, err = os.MkdirTemp("", fmt.Sprintf("kontiki-soak-%d-", o.seed))
	check(t, err)
	r.output, err = os.Create(filepath.Join(r.dir, "output.log"))
	check(t, err)
	t.Cleanup(r.report)

	hosts := harness.Options{Unprivileged: true}
	for range 3 {
		m := &machine{host: dockertest.NewHost(t)}
		m.engine = m.host.StartEngine(t, "")
		r.machines, hosts.Hosts, hosts.Engines = append(r.machines, m), append(hosts.Hosts, m.host), append(hosts.Engines, m.engine.Host)
	}
	servePostgresImage(t, buildProgram(t, r.dir), r.machines)
	if slices.Contains(o.names, bank) {
		for _, m := range r.machines {
			harness.ImportImage(t, m.engine.Host, "postgres")
		}
	}
	r.cluster = harness.StartCluster(t, len(r.machines), hosts)
	reader := &http.Client{Transport: consistentReads{&http.Transport{TLSClientConfig: r.cluster.TLS}}}
	for i, m := range r.machines {
		if m.Node = r.cluster.Nodes[i]; o.disks {
			r.useDisks(m)
		}
		r.clients[m] = r.cluster.ClientWith(t, client.Config{HTTPClient: reader, Patience: time.Second}, m.Node)
		r.startProxy(m)
	}
	r.processes = &processTable{machines: r.machines, running: map[int]process{}}
	for _, name := range o.names {
		a := newApplication(name)
		r.applications = append(r.applications, a)
		for s := range maps.Values(a.stores) {
			r.visitors = append(r.visitors, &visitor{store: s})
		}
	}

	var watchers sync.WaitGroup
	t.Cleanup(func() {
		r.cancel()
		watchers.Wait()
		if t.Failed() {
			r.saveEvidence()
		}
		r.background.Wait()
	})
	watchers.Go(func() { r.watchWriters(r.ctx) })
	for _, a := range r.applications {
		watchers.Go(func() { r.watchStatus(r.ctx, a) })
	}
	for _, m := range r.machines {
		watchers.Go(func() { r.watchStalls(r.ctx, m) })
		for _, v := range r.visitors {
			watchers.Go(func() { v.visit(r.ctx, m) })
		}
	}
	return r
}

// saveEvidence writes the nodes' logs and the cluster's view of the applications to the run's directory.
func (r *run) saveEvidence() {
	server := r.cluster.URL(r.working()[0].Node)
	lines := []string{"status", "ps", "alerts", "repairs", "deployments", "volume list", "volume trash list", "audit --limit 200"}
	for _, a := range r.applications {
		lines = append(lines, "status "+a.name, "volume snapshots "+a.name, "logs "+a.name)
	}
	var state strings.Builder
	for _, p := range r.processes.list() {
		fmt.Fprintln(&state, p)
	}
	for _, line := range lines {
		res, _ := r.execute([]string{server}, strings.Fields(line)...) // the result says what went wrong
		fmt.Fprintln(&state, res)
	}
	files := map[string][]byte{"state.log": []byte(state.String())}
	for _, m := range r.machines {
		files[m.Name+".log"], _ = os.ReadFile(m.LogFile()) // the harness reports a log that cannot be read
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(r.dir, name), content, 0o600); err != nil {
			r.t.Error(err)
		}
	}
	if r.hold > 0 {
		r.t.Logf("the cluster keeps running for %s: KONTIKI_SERVER=%s KONTIKI_TOKEN=%s KONTIKI_CA=%s nsenter -t %d -n kontiki status",
			r.hold, server, r.cluster.Token, r.cluster.Fingerprint, os.Getpid())
		time.Sleep(r.hold)
	}
}

// report prints how to repeat a failed run, and removes the directory of one that passed.
func (r *run) report() {
	check(r.t, r.output.Close())
	if !r.t.Failed() {
		check(r.t, os.RemoveAll(r.dir))
		return
	}
	script := strings.Join(r.commands, "\n") + "\n"
	r.t.Logf("seed %d failed in step %d. These commands ran in %s, which has their sources and output, and the nodes' logs:\n%s", r.seed, r.step.number, r.dir, script)
	check(r.t, os.WriteFile(filepath.Join(r.dir, "commands.sh"), []byte(script), 0o600))
}
