package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

// rules are the default alert rules.
var rules = fsm.DefaultAlertRules()

// log is the log of a cluster of n1, n2 and n3.
type log struct {
	t testing.TB
	*fsmtest.Log
}

func newLog(t testing.TB) *log {
	l := &log{t, fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"},
		fsm.Node{ID: "n2", ClusterAddr: "n2:1", Incarnation: "i"}, fsm.Node{ID: "n3", ClusterAddr: "n3:1", Incarnation: "i"})}
	l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	return l
}

// do applies a command with its time shifted by after milliseconds.
func (l *log) do(after fsm.Time, b fsm.Body) {
	l.t.Helper()
	cmd := fsm.NewCommand(b, "test")
	cmd.Time += after
	if r := l.Append(cmd)[0]; r.Err != nil {
		l.t.Fatalf("%s: %v", b.Kind(), r.Err)
	}
}

// active makes a deployment live on n1, with its content stored on the holders.
func (l *log) active(project string, holders ...string) string {
	l.t.Helper()
	id := fsm.NewID()
	digest := "sha256:" + strings.Repeat("a", 64)
	l.Must(l.t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: holders,
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Format: "tar.gz", Size: 1}})
	l.Must(l.t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for _, p := range fsm.Phases[fsm.PhasePullingSource.Order():fsm.PhaseActive.Order()] {
		r := fsm.StepReport{Deployment: id, Phase: p, Attempt: 1, Node: "n1"}
		if p == fsm.PhaseBuilding {
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: digest, Manifest: digest, Format: "tar.gz"}
		}
		l.Must(l.t, r)
	}
	return id
}

// look returns a node's view of a healthy cluster.
func (l *log) look() View {
	o := View{State: l.State(), Group: api.ClusterStatus{Leader: "n1"}, Leader: &api.LeaderStatus{Leader: "n1", Nodes: map[string]api.NodeSummary{}}}
	for n := range o.State.Nodes() {
		o.Group.Peers = append(o.Group.Peers, api.Peer{Node: *n, Reachable: true})
		o.Leader.Nodes[n.ID] = api.NodeSummary{Disk: inventory.Disk{Free: 50, Total: 100}}
	}
	return o
}

func kinds(all []api.Alert) (out []string) {
	for _, a := range all {
		out = append(out, strings.TrimSpace(a.Severity+" "+a.Kind+" "+a.Object))
	}
	return out
}

func TestAlerts(t *testing.T) {
	told := func(change func(*api.NodeSummary)) func(*log, *View) {
		return func(_ *log, o *View) {
			n := o.Leader.Nodes["n2"]
			change(&n)
			o.Leader.Nodes["n2"] = n
		}
	}
	peer := func(change func(*api.Peer)) func(*log, *View) {
		return func(_ *log, o *View) { change(&o.Group.Peers[1]) }
	}
	https := []inventory.Unserved{{Scheme: "https", Address: ":443"}}
	for _, tt := range []struct {
		name   string
		change func(*log, *View)
		want   []string
		status string
	}{
		{"all is well", func(*log, *View) {}, nil, api.HealthOK},
		{"no leader", func(_ *log, o *View) { o.Group.Leader, o.Leader, o.Unknown = "", nil, "there is none" }, []string{"critical no_leader"}, api.HealthCritical},
		{"nodes without a vote", func(_ *log, o *View) {
			o.Group.Leader, o.Leader = "", nil
			o.Group.Peers[0].NoVote, o.Group.Peers[1].NoVote = &api.NoVote{Waits: []string{"n3"}}, &api.NoVote{Ends: 7, Went: 9}
		}, []string{"critical no_leader", "critical no_vote n1", "critical no_vote n2"}, api.HealthCritical},
		{"a node without a vote that catches up", peer(func(p *api.Peer) { p.NoVote = &api.NoVote{Ends: 7, Went: 9} }), nil, api.HealthOK},
		{"silent leader", func(_ *log, o *View) { o.Leader, o.Unknown = nil, "no answer" }, []string{"warning leader_silent n1"}, api.HealthDegraded},
		{"silent node", func(_ *log, o *View) { o.Leader.Silent = map[string]string{"n2": "no answer"} }, []string{"warning node_silent n2"}, api.HealthDegraded},
		{"lost", peer(func(p *api.Peer) { p.State = fsm.NodeLost }), []string{"critical node_lost n2"}, api.HealthCritical},
		{"away", peer(func(p *api.Peer) { p.State = fsm.NodeAway }), []string{"warning node_away n2"}, api.HealthDegraded},
		{"draining", peer(func(p *api.Peer) { p.Drain = fsm.NodeDraining }), []string{"info node_draining n2"}, api.HealthOK},
		{"draining for a while", func(_ *log, o *View) {
			o.Group.Peers[1].Drain, o.Group.Peers[1].DrainAt = fsm.NodeDraining, o.State.LogTime-9*60*1000
			o.Leader.Draining = map[string]fsm.Millis{"n2": 9 * 60 * 1000, "n1": rules.LongDrain}
		}, []string{"info node_draining n2"}, api.HealthOK},
		{"draining for long by the log", func(_ *log, o *View) {
			o.Group.Peers[1].Drain, o.Group.Peers[1].DrainAt = fsm.NodeDraining, o.State.LogTime-10*60*1000
		}, []string{"warning node_draining n2"}, api.HealthDegraded},
		{"draining for long by the leader's clock", func(_ *log, o *View) {
			o.Group.Peers[1].Drain, o.Leader.Draining = fsm.NodeDraining, map[string]fsm.Millis{"n2": rules.LongDrain}
		}, []string{"warning node_draining n2"}, api.HealthDegraded},
		{"drained", peer(func(p *api.Peer) { p.Drain = fsm.NodeDrained }), []string{"info node_drained n2"}, api.HealthOK},
		{"drained and away", peer(func(p *api.Peer) { p.State, p.Drain = fsm.NodeAway, fsm.NodeDrained }), []string{"warning node_away n2", "info node_drained n2"}, api.HealthDegraded},
		{"leaving", peer(func(p *api.Peer) { p.State = fsm.NodeLeaving }), []string{"info node_leaving n2"}, api.HealthOK},
		{"an upgrade", func(_ *log, o *View) { o.Group.Upgrade = api.Upgrade{Level: 1, Newest: 2} }, []string{"info upgrade_pending"}, api.HealthOK},
		{"behind", peer(func(p *api.Peer) { p.Lag = 5000 }), []string{"warning node_behind n2"}, api.HealthDegraded},
		{"a slow disk", peer(func(p *api.Peer) { p.LogWrite = 300 }), []string{"warning disk_slow n2"}, api.HealthDegraded},
		{"a disk that hangs", peer(func(p *api.Peer) { p.LogWrite, p.LogStalled = 1, true }), []string{"warning disk_slow n2"}, api.HealthDegraded},
		{"removals", peer(func(p *api.Peer) { p.Removals.Held = 6 }), []string{"warning removals_held n2"}, api.HealthDegraded},
		{"engine", told(func(n *api.NodeSummary) { n.Engine = "no answer" }), []string{"warning engine_down n2"}, api.HealthDegraded},
		{"network down", told(func(n *api.NodeSummary) { n.Network = &inventory.Network{Error: "no nftables"} }), []string{"critical network_down n2"}, api.HealthCritical},
		{"network down with the engine", told(func(n *api.NodeSummary) { n.Engine, n.Network = "down", &inventory.Network{Error: "down"} }), []string{"warning engine_down n2"}, api.HealthDegraded},
		{"rules restored", told(func(n *api.NodeSummary) { n.Network = &inventory.Network{RestoredAt: 1} }), []string{"warning network_rules_restored n2"}, api.HealthDegraded},
		{"peer without a network", told(func(n *api.NodeSummary) { n.Network = &inventory.Network{Unreachable: []string{"n1"}} }), nil, api.HealthOK},
		{"tunnel blocked", func(l *log, o *View) {
			told(func(n *api.NodeSummary) { n.Network = &inventory.Network{Unreachable: []string{"n1"}} })(l, o)
			o.Leader.Nodes["n1"] = api.NodeSummary{Network: &inventory.Network{}}
		}, []string{"critical tunnel_blocked n2"}, api.HealthCritical},
		{"cluster port blocked", told(func(n *api.NodeSummary) { n.UnreachablePeers = []string{"n1"} }), []string{"critical cluster_port_blocked n2"}, api.HealthCritical},
		{"unreachable peers that are down or removed", func(l *log, o *View) {
			l.do(0, fsm.NodeStatus{ID: "n3", State: fsm.NodeAway})
			o.State, o.Leader.Nodes["n2"] = l.State(), api.NodeSummary{UnreachablePeers: []string{"n3", "n9"}}
		}, nil, api.HealthOK},
		{"published port taken", told(func(n *api.NodeSummary) {
			n.Network = &inventory.Network{Unpublished: []inventory.UnpublishedPort{{Project: "shop"}, {Project: "blog"}}}
		}), []string{"warning published_port_taken blog", "warning published_port_taken shop"}, api.HealthDegraded},
		{"no port for HTTP", told(func(n *api.NodeSummary) { n.Unserved = []inventory.Unserved{{Scheme: "http", Address: ":80"}} }), []string{"critical port_taken n2"}, api.HealthCritical},
		{"no port for HTTPS, which nobody uses", told(func(n *api.NodeSummary) { n.Unserved = https }), []string{"info port_taken n2"}, api.HealthOK},
		{"no port for HTTPS", func(l *log, o *View) {
			l.do(0, fsm.ClusterLevel{Level: fsm.Level5})
			l.set(withEmail)
			o.State = l.State()
			told(func(n *api.NodeSummary) { n.Unserved = https })(l, o)
		}, []string{"warning port_taken n2"}, api.HealthDegraded},
		{"disk low", told(func(n *api.NodeSummary) { n.Disk = inventory.Disk{Free: 5 << 30, Total: 1 << 40} }), []string{"warning disk_low n2"}, api.HealthDegraded},
		{"large disk nearly full", told(func(n *api.NodeSummary) { n.Disk, n.DiskFull = inventory.Disk{Free: 20 << 30, Total: 1 << 40}, true }), []string{"warning disk_low n2"}, api.HealthDegraded},
		{"disk full", told(func(n *api.NodeSummary) { n.Disk = inventory.Disk{Free: 1 << 20, Total: 1 << 40} }), []string{"critical disk_low n2"}, api.HealthCritical},
		{"a large disk has room enough", told(func(n *api.NodeSummary) { n.Disk = inventory.Disk{Free: 60 << 30, Total: 1 << 40} }), nil, api.HealthOK},
		{"damaged", told(func(n *api.NodeSummary) { n.Damaged = 1 }), []string{"warning blob_damaged n2"}, api.HealthDegraded},
		{"stuck", func(_ *log, o *View) { o.Stuck = []api.StuckDeployment{{Deployment: "D1"}} }, []string{"warning stuck D1"}, api.HealthDegraded},
		{"few copies", func(l *log, o *View) { l.active("hello", "n1"); o.State = l.State() }, []string{"warning blob_under_replicated"}, api.HealthDegraded},
		{"enough copies, and not judged yet", func(l *log, o *View) { l.active("hello", "n1", "n2"); o.State = l.State() }, nil, api.HealthOK},
		{"the worst first", func(_ *log, o *View) {
			o.Group.Peers[0].Drain, o.Group.Peers[1].State, o.Group.Peers[2].State = fsm.NodeDrained, fsm.NodeAway, fsm.NodeLost
		}, []string{"critical node_lost n3", "warning node_away n2", "info node_drained n1"}, api.HealthCritical},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLog(t)
			o := l.look()
			tt.change(l, &o)
			got := o.Alerts()
			if diff := cmp.Diff(tt.want, kinds(got)); diff != "" || Worst(got) != tt.status {
				t.Errorf("%s, %s", Worst(got), diff)
			}
			for _, a := range got {
				if a.Message == "" || a.Severity != api.SeverityInfo && a.Hint == "" {
					t.Errorf("%+v does not say what to do", a)
				}
			}
		})
	}
}

func TestLostContentIsCritical(t *testing.T) {
	l := newLog(t)
	l.active("hello", "n2")
	l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost, Reason: "no contact for 30s"})
	if got := kinds(l.look().Alerts()); !cmp.Equal(got, []string{"critical blob_lost", "critical node_lost n2"}) {
		t.Error(got)
	}
}

func TestLostMountedFilesAreReported(t *testing.T) {
	d := new(fsm.Deployment)
	d.Artifact = &fsm.Artifact{Content: "image"}
	d.Spec.Container.Compose = &fsm.Compose{Files: "files"}
	if got := d.ContentBlobs(); !cmp.Equal(got, []string{"image", "files"}) {
		t.Errorf("the alert covers %v", got)
	}
}

func TestUnhealthyProjectsRaiseAlerts(t *testing.T) {
	for status, want := range map[fsm.HealthStatus]string{fsm.HealthUnhealthy: api.SeverityCritical, fsm.HealthDegraded: api.SeverityWarning,
		fsm.HealthUnknown: api.SeverityCritical, fsm.HealthHealthy: "", fsm.HealthStarting: api.SeverityCritical, "": ""} {
		kind := "project_" + strings.Replace(string(status), "starting", "unhealthy", 1)
		p := &fsm.Project{Name: "hello", Active: "D1", Health: fsm.Condition{Status: status, Reason: "no instance answers"}}
		a, is := projectAlert(p)
		if is != (want != "") || a.Severity != want || is && (a.Kind != kind || !strings.Contains(a.Message, "no instance answers")) {
			t.Errorf("%s: %+v", status, a)
		}
		if _, is := projectAlert(&fsm.Project{Health: p.Health}); is {
			t.Errorf("%s: a project that serves nothing is an alert", status)
		}
	}
}

// Repeated repairs raise an alert for as long as they continue, and so does a repair that keeps failing.
func TestIneffectiveRepairsRaiseAlerts(t *testing.T) {
	l := newLog(t)
	id := l.active("hello", "n1", "n2")
	mend := func(after fsm.Time) {
		l.do(after, fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "hello", Deployment: id, Reason: "its container has ended"})
		for r := range l.State().PendingRepairs("n1") {
			l.do(after, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1})
		}
	}
	for i := range rules.Restarts {
		if got := kinds(l.look().Alerts()); len(got) > 0 {
			t.Fatalf("after %d repairs: %v", i, got)
		}
		mend(fsm.Time(i * 1000))
	}
	if got := kinds(l.look().Alerts()); !cmp.Equal(got, []string{"warning restart_loop hello"}) {
		t.Error(got)
	}
	l.do(fsm.Time(2*rules.RestartsWithin), fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: "hello", Deployment: id, Reason: "it is missing"})
	if got := kinds(l.look().Alerts()); len(got) > 0 {
		t.Errorf("long after: %v", got)
	}
	var open *fsm.Repair
	for r := range l.State().PendingRepairs("n2") {
		open = r
	}
	for attempt := 1; attempt <= rules.RepairAttempts; attempt++ {
		l.do(fsm.Time(2*rules.RestartsWithin), fsm.RepairReport{ID: open.ID, Node: "n2", Attempt: attempt, Failed: true, Message: "disk_full: no room"})
	}
	got := l.look().Alerts()
	if !cmp.Equal(kinds(got), []string{"warning repair_failing " + open.ID}) || !strings.Contains(got[0].Message, "n2 cannot run hello: no room (attempted 5 times)") ||
		!strings.Contains(got[0].Hint, "kontiki node drain n2") {
		t.Error(fmt.Sprint(got))
	}
}

func TestTheConditionOfANode(t *testing.T) {
	for _, tt := range []struct {
		name string
		peer api.Peer
		told *api.NodeSummary
		want fsm.HealthStatus
	}{
		{"ready", api.Peer{State: fsm.NodeReady, Reachable: true}, nil, fsm.HealthHealthy},
		{"lost", api.Peer{State: fsm.NodeLost}, nil, fsm.HealthUnhealthy},
		{"away", api.Peer{State: fsm.NodeAway}, nil, fsm.HealthDegraded},
		{"not reached", api.Peer{State: fsm.NodeReady}, nil, fsm.HealthUnknown},
		{"engine down", api.Peer{State: fsm.NodeReady, Reachable: true}, &api.NodeSummary{Engine: "no answer"}, fsm.HealthDegraded},
		{"disk low", api.Peer{State: fsm.NodeReady, Reachable: true}, &api.NodeSummary{Disk: inventory.Disk{Free: 1, Total: 1 << 40}}, fsm.HealthDegraded},
		{"drained", api.Peer{State: fsm.NodeReady, Drain: fsm.NodeDrained, Reachable: true}, &api.NodeSummary{}, fsm.HealthHealthy},
	} {
		if got := condition(&tt.peer, tt.told, rules); got.Status != tt.want {
			t.Errorf("%s: %+v", tt.name, got)
		}
	}
}

func TestPortConflictAlertHelpsFindTheProcess(t *testing.T) {
	l := newLog(t)
	o := l.look()
	o.Leader.Nodes["n2"] = api.NodeSummary{Unserved: []inventory.Unserved{{Scheme: "http", Address: "10.0.0.2:80"}, {Scheme: "https", Address: ":443"}}}
	Describe(o.State, o.Group.Peers, o.Leader)
	if h := o.Group.Peers[1].Health; h.Status != fsm.HealthDegraded || h.Reason != "cannot serve traffic on HTTP address 10.0.0.2:80 and on HTTPS address :443: the port is in use by another process" {
		t.Errorf("the node is %+v", h)
	}
	a := o.Alerts()[0]
	if a.Message != "node n2 cannot serve traffic on HTTP address 10.0.0.2:80 and on HTTPS address :443: the port is in use by another process" ||
		!strings.Contains(a.Hint, "sudo ss -ltnp 'sport = :80 or sport = :443'") || !strings.Contains(a.Hint, "a different ingress_addr and ingress_tls_addr") {
		t.Errorf("%+v", a)
	}
}

func TestOverflowIsAnAlertUntilTheMirrorIsPastIt(t *testing.T) {
	for _, tt := range []struct {
		m    *fsm.Mirrored
		want bool
	}{{nil, false}, {&fsm.Mirrored{Applied: 5}, false}, {&fsm.Mirrored{Applied: 5, Overflow: 3, OverflowIndex: 9}, true}, {&fsm.Mirrored{Applied: 9, Overflow: 3, OverflowIndex: 9}, false}} {
		if got := overflowing(tt.m); got != tt.want {
			t.Errorf("%+v: %v", tt.m, got)
		}
	}
}

func TestClusterPortAlertNamesTheDirectionAndOutlastsAnElection(t *testing.T) {
	o := newLog(t).look()
	o.Leader.Nodes["n2"] = api.Summarise(inventory.Report{UnreachablePeers: []string{"n1"}})
	const want = "node n2 cannot connect to node n1 at n1 on TCP port 1: without a connection to the leader"
	if got := o.Alerts(); len(got) != 1 || !strings.HasPrefix(got[0].Message, want) {
		t.Errorf("got %+v, want %q", got, want)
	}
	returned := o
	returned.Now = o.State.Node("n1").StateAt + 60_000
	if got := returned.Alerts(); len(got) > 0 {
		t.Errorf("a minute after the return of n1, the alerts are %+v", got)
	}
	a, pass := &fsm.Alert{Kind: "cluster_port_blocked", Object: "n2"}, o.State.Settings().FullPass.Std()
	if early, late := o.canResolve(a, pass), o.canResolve(a, 3*pass); early || !late {
		t.Errorf("a new leader can resolve the alert after one pass: %t, after three: %t", early, late)
	}
}
