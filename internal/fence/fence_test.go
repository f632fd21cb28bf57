package fence

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/peer"
	"kontiki/pki"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// member is a node with a real cluster port.
type member struct {
	fsm.Node
	dir      string
	log      *fsmtest.Log
	bundle   atomic.Pointer[pki.Bundle]
	service  atomic.Pointer[Service]
	old      atomic.Bool // it runs a version without fencing
	down     atomic.Bool
	requests atomic.Int64
}

func newMember(t *testing.T, ca *pki.CA, id string) *member {
	m := &member{dir: t.TempDir()}
	m.bundle.Store(must(ca.Issue(id, nil)))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.requests.Add(1)
		mux := http.NewServeMux()
		if !m.old.Load() {
			m.service.Load().Serve(mux)
		}
		mux.ServeHTTP(w, r)
	}))
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if m.down.Load() {
			return nil, errors.New("down")
		}
		return m.bundle.Load().ServerTLS("http/1.1"), nil
	}}
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.StartTLS()
	t.Cleanup(server.Close)
	m.Node = fsm.Node{ID: id, ClusterAddr: server.Listener.Addr().String(), Incarnation: fsm.NewID()}
	return m
}

// start starts or restarts the node.
func (m *member) start() *Service {
	s := must(Open(Config{DataDir: m.dir, Node: m.ID, Incarnation: m.Incarnation, State: m.log.State, Bundle: m.bundle.Load,
		HasLeader: func() bool { return true }, Logger: slog.New(slog.DiscardHandler),
		CallPeer: func(ctx context.Context, id string, q peer.Call, out any) error {
			transport := &http.Transport{TLSClientConfig: m.bundle.Load().ClientTLS(id, "http/1.1"), DisableKeepAlives: true}
			return peer.Client{HTTP: &http.Client{Transport: transport}}.Do(ctx, "https://"+m.log.State().Node(id).ClusterAddr, q, out)
		}}))
	m.service.Store(s)
	return s
}

func (m *member) fenced() bool { return m.service.Load().Fence() != nil }

// join adds a node to the cluster of m.
func (m *member) join(t *testing.T, n fsm.Node) {
	m.log.Must(t, fsmtest.Form(fsm.DefaultSettings(), m.Node, n)[1:]...)
}

func (m *member) remove(t *testing.T, id string) {
	m.log.Must(t, fsm.NodeStatus{ID: id, State: fsm.NodeLost}, fsm.NodeRemove{ID: id})
}

// states runs a check and returns the states of the former nodes.
func (m *member) states(t *testing.T) string {
	s := m.service.Load()
	s.check(t.Context())
	var out []string
	for _, n := range s.Former() {
		out = append(out, strings.TrimSpace(string(n.State)+" "+n.Reason))
	}
	return strings.Join(out, "; ")
}

// recovered returns a cluster of three nodes after a recovery on n1.
func recovered(t *testing.T) (ca *pki.CA, n1, n2, n3 *member) {
	ca = must(pki.NewCA("c1"))
	n1, n2, n3 = newMember(t, ca, "n1"), newMember(t, ca, "n2"), newMember(t, ca, "n3")
	for _, m := range []*member{n1, n2, n3} {
		m.log = fsmtest.New(t, fsm.DefaultSettings(), n1.Node, n2.Node, n3.Node)
	}
	if err := RecordRecovery(n1.dir, n1.log.State(), "n1", ca.Fingerprint()); err != nil {
		t.Fatal(err)
	}
	n1.remove(t, "n2")
	n1.remove(t, "n3")
	for _, m := range []*member{n1, n2, n3} {
		m.start()
	}
	return ca, n1, n2, n3
}

func TestFenceTargets(t *testing.T) {
	type nodes struct {
		ca     *pki.CA
		n1, n2 *member
	}
	replaceCA := func(m *member) { m.bundle.Store(must(must(m.bundle.Load().CA.Successor()).Issue(m.ID, nil))) }
	expire := func(x nodes) {
		f := x.n1.service.Load().record.Load().Former["n2"]
		f.Recovery.At -= fsm.Time(watchPeriod.Milliseconds())
		x.n1.service.Load().record.Store(&record{Former: map[string]former{"n2": f}})
	}
	for name, row := range map[string]struct {
		change    func(t *testing.T, x nodes)
		want      string
		contacted bool
	}{
		"running":          {func(*testing.T, nodes) {}, "fenced", true},
		"down":             {func(_ *testing.T, x nodes) { x.n2.down.Store(true) }, "absent", false},
		"an older version": {func(_ *testing.T, x nodes) { x.n2.old.Store(true) }, "unfenced the node runs an older version", true},
		"an unrelated cluster": {func(_ *testing.T, x nodes) {
			x.n2.bundle.Store(must(must(pki.NewCA("c1")).Issue("n2", nil)))
		}, "absent", false},
		"another node": {func(_ *testing.T, x nodes) { x.n2.bundle.Store(must(x.ca.Issue("n4", nil))) }, "absent", false},
		"a restored node of the same name": {func(_ *testing.T, x nodes) {
			x.n2.Incarnation = "restored"
			x.n2.start()
		}, "absent", true},
		"rejoined": {func(t *testing.T, x nodes) {
			x.n1.join(t, fsm.Node{ID: "n4", ClusterAddr: x.n2.ClusterAddr})
			x.n1.log.Must(t, fsm.NodeStatus{ID: "n4", State: fsm.NodeReady})
		}, "unwatched", false},
		"the recovered cluster replaced the CA": {func(_ *testing.T, x nodes) { replaceCA(x.n1) }, "fenced", true},
		"the old cluster replaced the CA":       {func(_ *testing.T, x nodes) { replaceCA(x.n2) }, "unfenced failed to make the node read-only", false},
		"recovered separately":                  {func(t *testing.T, x nodes) { x.n2.remove(t, "n1") }, "unfenced the node rejected the request: its cluster has removed node n1", true},
		"an interrupted recovery": {func(_ *testing.T, x nodes) {
			x.n1.log = x.n2.log
			x.n1.start()
		}, "unwatched", false},
		"forgotten": {func(t *testing.T, x nodes) {
			must(x.n1.service.Load().Forget(t.Context(), "n2"))
			x.n1.start()
		}, "unwatched", false},
		"expired": {func(_ *testing.T, x nodes) { expire(x) }, "unwatched", false},
		"expired with an open alert": {func(t *testing.T, x nodes) {
			expire(x)
			x.n1.log.Must(t, fsm.ClusterLevel{Level: fsm.Level7}, fsm.AlertsNote{Alerts: []fsm.AlertNote{
				{ID: fsm.NewID(), Kind: api.AlertFormerNode, Object: "n2", Severity: api.SeverityCritical, Message: "running"}}})
		}, "fenced", true},
	} {
		t.Run(name, func(t *testing.T) {
			ca, n1, n2, _ := recovered(t)
			row.change(t, nodes{ca, n1, n2})
			if got := n1.states(t); !strings.HasPrefix(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
			if n2.fenced() != (row.want == "fenced") || n1.fenced() || (n2.requests.Load() > 0) != row.contacted {
				t.Errorf("n1 fenced: %t, n2 fenced: %t after %d requests", n1.fenced(), n2.fenced(), n2.requests.Load())
			}
		})
	}
}

func TestAFenceSpreadsSurvivesRestartsAndStaysLifted(t *testing.T) {
	_, n1, n2, n3 := recovered(t)
	if _, err := n2.service.Load().Lift(t.Context()); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("lifting before the fence: %v", err)
	}
	n3.down.Store(true)
	if got := n1.states(t); got != "fenced; absent" {
		t.Fatal(got)
	}
	n3.down.Store(false)
	if pending := n2.start().push(t.Context()); len(pending) > 0 || n3.start().Fence() == nil || !n3.service.Load().SplitFrom("n1") {
		t.Fatalf("n3 did not get the fence from n2; pending: %v", pending)
	}
	n3.down.Store(true)
	if pending := must(n2.service.Load().Lift(t.Context())); !slices.Equal(pending, []string{"n3"}) {
		t.Errorf("pending: %v", pending)
	}
	n3.down.Store(false)
	n2.start()
	n3.service.Load().push(t.Context()) // its outdated record must not restore the fence
	n2.service.Load().push(t.Context())
	const lifted = "unfenced an operator made the node writable again"
	if got := n1.states(t); got != lifted+"; "+lifted || n2.fenced() || n3.fenced() {
		t.Errorf("after the order was repeated: %s; fenced: %t, %t", got, n2.fenced(), n3.fenced())
	}
}

func TestALaterMemberTakesOverWatching(t *testing.T) {
	ca, n1, _, _ := recovered(t)
	n4 := newMember(t, ca, "n4")
	n1.join(t, n4.Node)
	n4.log = n1.log
	n4.start()
	n1.service.Load().push(t.Context())
	n1.remove(t, "n1")
	if got := n4.start().Former(); len(got) != 2 || got[0].State != api.FormerUnknown {
		t.Errorf("before the first check: %+v", got)
	}
	if got := n4.states(t); got != "fenced; fenced" {
		t.Error(got)
	}
}

func TestOnlyNodesThatJoinedTheRecoveredClusterMayReplicateToIt(t *testing.T) {
	ca, n1, n2, _ := recovered(t)
	n4, n5 := newMember(t, ca, "n4"), newMember(t, ca, "n5")
	if n1.service.Load().AuthorizeRaft("n4") == nil {
		t.Error("the recovered node accepts a node that may have joined the old cluster")
	}
	if err := n2.service.Load().AuthorizeRaft("n4"); err != nil {
		t.Errorf("in a cluster that was not recovered: %v", err)
	}
	// n4 joins, and misses the entry in which n5 does.
	n1.join(t, n4.Node)
	n4.log = fsmtest.New(t, fsm.DefaultSettings(), n1.Node, n4.Node)
	n4.start()
	n1.service.Load().push(t.Context())
	n1.join(t, n5.Node)
	n5.log = n1.log
	n5.start()
	if err := n1.service.Load().recordMembers(); err != nil {
		t.Fatal(err)
	}
	n1.service.Load().pushTo(t.Context(), []*fsm.Node{&n5.Node})
	n5.service.Load().push(t.Context())
	if s := n4.start(); s.AuthorizeRaft("n5") != nil || s.AuthorizeRaft("n6") == nil {
		t.Errorf("the record of n4 is %+v", s.record.Load())
	}
}

// Both clusters may add a node n4, and the old one still counts n1 as a member.
func TestAFenceDoesNotSpreadToTheRecoveredCluster(t *testing.T) {
	ca, n1, n2, _ := recovered(t)
	n1.join(t, fsm.Node{ID: "n4", ClusterAddr: "127.0.0.1:1", Incarnation: "recovered"})
	n4 := newMember(t, ca, "n4")
	n4.log = n2.log
	s := n4.start()
	if err := s.update(record{Orders: map[string]order{"": {Recovery: recovery{Survivor: "n1", At: 1}}}}); err != nil {
		t.Fatal(err)
	}
	if pending := s.push(t.Context()); !slices.Contains(pending, "n1") || n1.requests.Load() != 1 || n1.fenced() {
		t.Errorf("pending: %v, n1 fenced: %t", pending, n1.fenced())
	}
}

func TestRecoveringAFencedNodeLiftsItsFence(t *testing.T) {
	ca, n1, n2, _ := recovered(t)
	n1.states(t)
	if err := RecordRecovery(n2.dir, n2.log.State(), "n2", ca.Fingerprint()); err != nil || !n2.fenced() || n2.start().Fence() != nil {
		t.Errorf("fence: %+v, error: %v", n2.service.Load().Fence(), err)
	}
}

func TestAFenceIsReportedOnlyOnceItIsSaved(t *testing.T) {
	for _, point := range []string{"fence.save.before", "fence.save.after"} {
		_, n1, n2, n3 := recovered(t)
		n3.down.Store(true)
		marks := t.TempDir()
		if err := fault.Arm(point+"=error", marks); err != nil {
			t.Fatal(err)
		}
		first, second := n1.states(t), n1.states(t)
		if err := fault.Arm("", ""); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(marks, point+".fired")); err != nil {
			t.Error(err)
		}
		if !strings.HasPrefix(first, "unfenced") || second != "fenced; absent" || n2.start().Fence() == nil {
			t.Errorf("%s: first %q, then %q", point, first, second)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"former":{"n2":{"recovery":{"survivor":"n1","at":"2026-01-01T00:00:00Z"},"forgotten":true}},"orders":{"x":{"lifted":true}}}`))
	f.Add([]byte(`{"orders":`))
	f.Fuzz(func(t *testing.T, text []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, recordFile), text, 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := load(dir)
		if err != nil && errs.CodeOf(err) != errs.StateCorrupt {
			t.Fatal(err)
		}
		if once := r.merge(record{}); !once.merge(r).equal(once) {
			t.Errorf("merging %+v twice changes it", r)
		}
	})
}

func TestTasksAreSuspendedWhileTheNodeIsFenced(t *testing.T) {
	_, n1, n2, _ := recovered(t)
	ctx, cancel := context.WithCancel(t.Context())
	running, done := make(chan bool), make(chan struct{})
	go func() {
		defer close(done)
		n2.service.Load().Suspend(ctx, 1, func(ctx context.Context, _ uint64) {
			running <- true
			<-ctx.Done()
			running <- false
		})
	}()
	lift := func() { must(n2.service.Load().Lift(t.Context())) }
	for i, step := range []func(){func() {}, func() { n1.states(t) }, lift, cancel} {
		if step(); <-running != (i%2 == 0) {
			t.Fatalf("step %d has the wrong effect", i)
		}
	}
	<-done
}
