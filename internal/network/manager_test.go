package network

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// fakeEngine runs a router and a guard that accept every plan.
type fakeEngine struct {
	t         *testing.T
	status    Status
	listener  net.Listener // nil while they are not running
	starts    int
	attached  []netip.Addr
	listError error
}

func (e *fakeEngine) EnsureBridge(context.Context, fsm.Pool, int) (string, error) {
	return "bridge", nil
}

func (e *fakeEngine) EnsureRouter(_ context.Context, r RouterConfig) (router, guard string, err error) {
	e.stop()
	l, err := net.Listen("unix", filepath.Join(r.Dir, "s"))
	if err != nil {
		return "", "", err
	}
	e.listener, e.starts = l, e.starts+1
	e.t.Cleanup(e.stop)
	go func(status Status) {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			plan, _ := os.ReadFile(filepath.Join(r.Dir, PlanFile)) // the manager rejects a wrong digest
			if status.Error == "" {
				status.Plan = Digest(plan)
			}
			_ = errors.Join(json.NewEncoder(conn).Encode(status), conn.Close())
		}
	}(e.status)
	return "s", "s", nil
}

func (e *fakeEngine) stop() {
	if e.listener != nil {
		_ = e.listener.Close()
		e.listener = nil
	}
}

func (e *fakeEngine) AttachedAddresses(context.Context) ([]netip.Addr, error) {
	return e.attached, e.listError
}

func (e *fakeEngine) RemoveNetwork(context.Context) error {
	e.stop()
	return nil
}

type managed struct {
	cluster
	*Manager
	engine  *fakeEngine
	routes  []Route
	changes int
}

func newManaged(t *testing.T) *managed {
	dir, err := os.MkdirTemp("", "network") // short enough for the fake's socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	m := &managed{cluster: newCluster(t), engine: &fakeEngine{t: t}}
	m.Manager = NewManager(Config{Node: "n1", Dir: dir, Listen: ":7401", FSM: m.FSM, Propose: m.Propose, Engine: m.engine, Logger: slog.New(slog.DiscardHandler),
		Routes: func() ([]Route, error) { return m.routes, nil }, Changed: func() { m.changes++ }})
	return m
}

// live deploys a project without attaching it, and returns the deployment's ID.
func (m *managed) live(project string, spec fsm.Spec) string {
	m.DeployImage(m.t, project, "n1", spec)
	return m.State().Project(project).Active
}

func (m *managed) check() {
	m.t.Helper()
	if _, err := m.pass(m.t.Context(), true); err != nil {
		m.t.Fatal(err)
	}
	m.publishReport(nil)
}

func TestTheNetworkRunsOnlyWhileItIsUsed(t *testing.T) {
	m := newManaged(t)
	m.live("legacy", fsm.DefaultSpec())
	index := m.Applied()
	if m.check(); m.engine.starts > 0 || m.Applied() != index || m.Report() != nil {
		t.Fatal("a project on the shared bridge started the network")
	}
	id := m.live("shop", spec(fsm.Network{}))
	at, err := m.Attach(t.Context(), id)
	if want := (Attachment{"bridge", netip.MustParseAddr("10.210.4.2"), netip.MustParseAddr("10.210.4.1")}); at != want || err != nil {
		t.Fatalf("%+v: %v", at, err)
	}
	if plan, err := os.ReadFile(filepath.Join(m.cfg.Dir, PlanFile)); !strings.Contains(string(plan), `"10.210.4.2"`) {
		t.Errorf("Attach returned before the plan had the address: %s: %v", plan, err)
	}
	index = m.Applied()
	if again, err := m.Attach(t.Context(), id); again != at || err != nil || m.Applied() != index || m.engine.starts != 1 {
		t.Errorf("the second Attach returned %+v, after %d entries and %d starts: %v", again, m.Applied()-index, m.engine.starts, err)
	}
	m.engine.stop()
	if m.check(); m.engine.starts != 2 || m.Applied() != index {
		t.Errorf("a stopped router caused %d starts and %d entries", m.engine.starts-1, m.Applied()-index)
	}

	m.Must(t, fsm.ProjectDelete{Name: "shop"})
	for _, engine := range []fakeEngine{{attached: []netip.Addr{at.Address}}, {listError: errors.New("no response")}} {
		m.engine.attached, m.engine.listError = engine.attached, engine.listError
		if m.check(); len(m.State().Network().Nodes["n1"].Endpoints) != 1 {
			t.Fatalf("the address was released although the engine has %v, %v", engine.attached, engine.listError)
		}
	}
	m.engine.listError = nil
	m.check() // releases the address
	m.check()
	if _, err := os.Stat(m.cfg.Dir); m.engine.listener != nil || m.Report() != nil || err == nil {
		t.Error("the unused network is still there")
	}
}

func TestADeletedProjectKeepsItsNetworkUntilItsContainersAreGone(t *testing.T) {
	m := newManaged(t)
	m.cluster.join("n1", 1500)
	m.cluster.join("n2", 1500)
	links := fsm.Network{Links: []string{"billing"}}
	m.deploy("shop", "n1", false, "", service("db", "1", fsm.Network{}), service("web", "1", links))
	m.deployPlain("billing", "n1", fsm.Network{Links: []string{"shop"}})
	address := map[string]netip.Addr{}
	for addr, d := range m.containers() {
		address[d.Service], m.engine.attached = addr, append(m.engine.attached, addr)
	}
	web, db, billing := address["web"], address["db"], address[""]
	workload := func(addr netip.Addr) Workload {
		m.check()
		m.check() // applies the releases of the first pass
		for _, w := range m.plan.Load().Workloads {
			if w.Addresses[0] == addr {
				return w
			}
		}
		return Workload{}
	}
	before := workload(web)
	m.Must(t, fsm.ProjectDelete{Name: "shop"})
	m.deployPlain("shop", "n1", fsm.Network{})
	if got := workload(web); !reflect.DeepEqual(got, before) || len(got.Services) != 3 {
		t.Errorf("after the deletion, web has %+v, want %+v", got, before)
	}
	if !slices.Contains(workload(db).Allowed, web) || !slices.Contains(workload(billing).Allowed, web) {
		t.Errorf("web is not allowed in %+v", m.plan.Load())
	}
	for addr, d := range m.containers() {
		if d != nil && d.Project == "shop" && len(workload(addr).Allowed) != 1 {
			t.Errorf("the new project of the same name has %+v", workload(addr))
		}
	}
	for _, gone := range []netip.Addr{db, web} {
		m.engine.attached = slices.DeleteFunc(m.engine.attached, func(a netip.Addr) bool { return a == gone })
		workload(gone)
		if plan, err := json.Marshal(m.plan.Load()); strings.Contains(string(plan), `"`+gone.String()+`"`) || err != nil {
			t.Errorf("%s was released, but the plan is %s: %v", gone, plan, err)
		}
	}
}

func TestADeletedProjectCannotReachTheNextOwnerOfAnAddress(t *testing.T) {
	// Two clusters allocate the same addresses, like one whose node has missed the release.
	old, c := joinedCluster(t), joinedCluster(t)
	old.deploy("shop", "n1", false, "", service("db", "1", fsm.Network{}), service("web", "1", fsm.Network{}))
	c.deploy("blog", "n1", false, "", service("db", "1", fsm.Network{}), service("web", "1", fsm.Network{}))
	c.Must(t, fsm.ProjectDelete{Name: "blog"})
	p := PlanFor(c.State(), "n1")
	if p.keepDeleted(c.State(), PlanFor(old.State(), "n1"), old.State()); len(p.Workloads) > 0 {
		t.Errorf("the plan has %+v", p.Workloads)
	}
}

func TestARestartedNodeResumesItsPlanWithoutALeader(t *testing.T) {
	m := newManaged(t)
	if m.resume() != nil {
		t.Fatal("a new node has a plan")
	}
	if _, err := m.Attach(t.Context(), m.live("shop", spec(fsm.Network{Ports: []fsm.PublishedPort{{Port: 5432, Target: 5432, Protocol: fsm.TCP}}}))); err != nil {
		t.Fatal(err)
	}
	if plan := NewManager(m.cfg).resume(); plan == nil || len(plan.Ports) != 1 || plan.Ports[0].Port != 5432 || plan.Router() != m.plan.Load().Router() {
		t.Errorf("after a restart, the plan is %+v", plan)
	}
}

func TestAnOlderStateChangesNothing(t *testing.T) {
	m := newManaged(t)
	before := m.Applied()
	if _, err := m.Attach(t.Context(), m.live("shop", spec(fsm.Network{}))); err != nil {
		t.Fatal(err)
	}
	m.check()
	m.cfg.FSM = m.Until(before).FSM // as during a resync
	if m.check(); m.engine.listener == nil {
		t.Error("the network was removed")
	}
}

func TestAttachResumesAfterEveryFault(t *testing.T) {
	for _, point := range []string{"network.commit.before", "network.commit.after"} {
		for commits := range 3 { // the pool, the node and the address
			m, marks := newManaged(t), t.TempDir()
			id := m.live("shop", spec(fsm.Network{}))
			if commits > 0 {
				m.Must(t, fsm.NetworkPoolChoose{Pool: defaultPools[0]})
			}
			if commits > 1 {
				m.check()
			}
			if err := fault.Arm(point+"=error", marks); err != nil {
				t.Fatal(err)
			}
			_, failed := m.Attach(t.Context(), id)
			at, err := m.Attach(t.Context(), id)
			if !errors.Is(failed, fault.ErrInjected) || errors.Join(err, fault.Arm("", "")) != nil || at.Address.String() != "10.210.4.2" {
				t.Errorf("%s after %d commits: %v, then %+v: %v", point, commits, failed, at, err)
			}
		}
	}
}

func TestThePoolAvoidsTheHostsRoutes(t *testing.T) {
	const table = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n" +
		"eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\ntun0\t00000000\t00000000\t0001\t0\t0\t0\t00000080\neth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\n"
	m := newManaged(t)
	m.routes = parseRoutes(table)
	if at, err := m.Attach(t.Context(), m.live("shop", spec(fsm.Network{}))); at.Address.String() != "172.30.4.2" {
		t.Errorf("with the routes %v the address is %v: %v", m.routes, at.Address, err)
	}

	m = newManaged(t)
	m.routes = parseRoutes(table)
	m.Must(t, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"}) // by a node without that route
	_, err := m.Attach(t.Context(), m.live("shop", spec(fsm.Network{})))
	if m.publishReport(nil); errs.CodeOf(err) != errs.Conflict || !strings.Contains(m.Report().Error, "10.0.0.0/8 on eth1") || m.engine.starts > 0 {
		t.Errorf("%v, reported as %+v", err, m.Report())
	}
}

func FuzzParseRoutes(f *testing.F) {
	f.Add("eth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\n")
	f.Fuzz(func(t *testing.T, table string) {
		for _, r := range parseRoutes(table) {
			if !r.Prefix.IsValid() || r.Interface == "" {
				t.Errorf("%+v", r)
			}
		}
	})
}

func TestReportNotifiesTheLeaderOfChanges(t *testing.T) {
	m := newManaged(t)
	m.live("shop", spec(fsm.Network{}))
	m.engine.status = Status{Restored: time.Now().Add(-restoredFor), Unreachable: []string{"n2"}}
	m.check()
	if m.check(); m.changes != 1 || m.Report().RestoredAt != 0 || len(m.Report().Unreachable) != 1 {
		t.Errorf("%+v after %d notifications", m.Report(), m.changes)
	}
	m.engine.stop()
	m.engine.status = Status{Restored: time.Now(), Error: "no nftables"}
	_, err := m.pass(t.Context(), true)
	if m.publishReport(nil); err == nil || m.changes != 2 || m.Report().RestoredAt == 0 || !strings.Contains(m.Report().Error, "no nftables") {
		t.Errorf("%+v after %d notifications: %v", m.Report(), m.changes, err)
	}
}

func TestThePrivateKeyIsKeptAndStaysPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "network")
	first, errFirst := EnsureKey(dir)
	second, errSecond := EnsureKey(dir)
	info, err := os.Stat(filepath.Join(dir, KeyFile))
	if err := errors.Join(errFirst, errSecond, err); err != nil || first != second || info.Mode().Perm() != 0o600 {
		t.Fatalf("%q, then %q: %v", first, second, err)
	}
}

func TestOneOffAddressIsReleasedWithItsContainer(t *testing.T) {
	m := newManaged(t)
	id := m.live("shop", spec(fsm.Network{}))
	own, err := m.Attach(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	oneOff := fsm.NewID()
	at, err := m.AttachOneOff(t.Context(), id, oneOff)
	if err != nil || at.Address == own.Address {
		t.Fatalf("AttachOneOff returned %+v, %v; the replica has %s", at, err, own.Address)
	}
	w := PlanFor(m.State(), "n1").Workloads[0]
	if len(w.Addresses) != 2 || len(w.Services[0].Backends) != 1 || w.Services[0].Backends[0] != own.Address {
		t.Errorf("want two addresses and the replica as the only backend, got %+v", w)
	}
	expect := func(when string, want int) {
		t.Helper()
		if m.check(); len(m.State().Network().Nodes["n1"].Endpoints) != want {
			t.Fatalf("%s, the endpoints are %v", when, m.State().Network().Nodes["n1"].Endpoints)
		}
	}
	expect("before the container is created", 2)
	m.reserved.Delete(oneOff)
	m.engine.attached = []netip.Addr{at.Address}
	expect("while the container exists", 2)
	m.engine.attached = nil
	expect("after the container is removed", 1)
}
