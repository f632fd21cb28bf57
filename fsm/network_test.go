package fsm_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

var identity = fsm.NetworkIdentity{PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)), Bridge: "b", MTU: 1500}

// networkCluster returns a cluster whose nodes n1, n2 and so on have joined the network.
func networkCluster(t testing.TB, size int) *fsmtest.Log {
	return networkClusterAt(t, size, fsm.LevelNewest)
}

func networkClusterAt(t testing.TB, size int, level fsm.Level) *fsmtest.Log {
	var nodes []fsm.Node
	for i := 1; i <= size; i++ {
		nodes = append(nodes, fsm.Node{ID: fmt.Sprint("n", i), ClusterAddr: fmt.Sprintf("192.0.2.%d:%d", i%256, 7401+i/256), APIAddr: ":7400", IngressAddr: ":7480", Engine: fsm.EngineDocker})
	}
	l := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	l.Must(t, fsm.ClusterLevel{Level: level}, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"})
	for _, n := range nodes[:min(size, fsm.MaxNetworkNodes)] {
		l.Must(t, fsm.NetworkJoin{Node: n.ID, Identity: identity})
	}
	return l
}

func private(ports ...fsm.PublishedPort) fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Network = fsm.Network{Private: true, Ports: ports}
	return spec
}

// deployAttached deploys a project on n1 with an address, and returns its endpoint.
func deployAttached(t testing.TB, l *fsmtest.Log, project string) fsm.Endpoint {
	l.DeployImage(t, project, "n1", private())
	id := l.State().Project(project).Active
	l.Must(t, fsm.NetworkAttach{Node: "n1", Deployment: id}, fsm.NetworkAttach{Node: "n1", Deployment: id})
	offset, _ := l.State().Network().Nodes["n1"].Endpoint(id)
	return fsm.Endpoint{Deployment: id, Offset: offset}
}

func TestPoolLayout(t *testing.T) {
	pool, err := fsm.ParsePool("172.30.0.0/16")
	if got := fmt.Sprint(pool.Gateway(), pool.Subnet(1), pool.Router(fsm.MaxNetworkNodes), err); got != "172.30.0.1 172.30.4.0/22 172.30.188.1 <nil>" {
		t.Error(got)
	}
	for _, bad := range []string{"", "10.0.0.0/8", "10.210.0.1/16", "198.51.0.0/16", "fd00::/16", "10.210.0.0"} {
		if _, err := fsm.ParsePool(bad); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestAddressesAreUniqueAndServicesKeepTheirs(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		l := networkCluster(t, 1)
		services, seen := map[string]fsm.Offset{}, map[fsm.Offset]bool{}
		for _, project := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 4).Draw(r, "deployments") {
			e := deployAttached(t, l, project)
			if seen[e.Offset] || e.Offset>>10 != 1 || e.Offset&1023 < 2 {
				r.Fatalf("endpoint %+v is reused early or outside the subnet", e)
			}
			seen[e.Offset] = true
			n := l.State().Network()
			offset := n.Services[project][""]
			if old, ok := services[project]; ok && old != offset || !ok && seen[offset] || offset <= 0xc000 {
				r.Fatalf("service %s is at %d, after %v", project, offset, services)
			}
			services[project], seen[offset] = offset, true
			if rapid.Bool().Draw(r, "release") {
				l.Must(t, fsm.NetworkRelease{Node: "n1", Endpoints: n.Nodes["n1"].Endpoints})
				if left := l.State().Network().Nodes["n1"].Endpoints; len(left) != len(services) || !slices.Contains(left, e) {
					r.Fatalf("the endpoints of %d live projects are %v", len(services), left)
				}
			}
		}
	})
}

func TestNetworkStateSurvivesASnapshot(t *testing.T) {
	l := networkCluster(t, 2)
	e := deployAttached(t, l, "shop")
	var b bytes.Buffer
	if _, err := l.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	restored := fsm.New()
	if err := restored.Restore(&b); err != nil {
		t.Fatal(err)
	}
	n := restored.State().Network()
	if len(n.Nodes) != 2 || !slices.Equal(n.Nodes["n1"].Endpoints, []fsm.Endpoint{e}) || n.Services["shop"][""] == 0 {
		t.Errorf("%+v", n)
	}
}

func TestARemovedNodeFreesItsSubnet(t *testing.T) {
	l := networkClusterAt(t, fsm.MaxNetworkNodes+1, fsm.Level8)
	last := fsm.NetworkJoin{Node: fmt.Sprint("n", fsm.MaxNetworkNodes+1), Identity: identity}
	if err := l.Try(last); errs.CodeOf(err) != errs.Conflict {
		t.Fatalf("one node too many: %v", err)
	}
	l.Must(t, fsm.NodeRemove{ID: "n5"})
	if l.State().Node("n5") != nil {
		l.Must(t, fsm.NodeLeft{ID: "n5"})
	}
	l.Must(t, last)
	if n := l.State().Network(); n.Nodes["n5"] != nil || n.Nodes[last.Node].Subnet != 5 {
		t.Errorf("n5 is %+v, and the new node %+v", n.Nodes["n5"], n.Nodes[last.Node])
	}
}

func TestThePoolChangesOnlyWhileUnused(t *testing.T) {
	l := networkCluster(t, 1)
	set := func(pool string) error {
		settings := l.State().Settings()
		settings.NetworkPool = pool
		return l.Try(fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: settings})
	}
	l.Must(t, fsm.NetworkPoolChoose{Pool: "10.211.0.0/16"})
	if got := l.State().Settings().NetworkPool; got != "10.210.0.0/16" {
		t.Errorf("a second choice changed the pool to %s", got)
	}
	e := deployAttached(t, l, "shop")
	l.Must(t, fsm.ProjectDelete{Name: "shop"})
	for pool, want := range map[string]errs.Code{"10.9.0.0/16": errs.Conflict, "": errs.Conflict, "10.9.0.0/24": errs.Invalid, "10.210.0.0/16": ""} {
		if err := set(pool); errs.CodeOf(err) != want {
			t.Errorf("%q while a container has an address: %v", pool, err)
		}
	}
	l.Must(t, fsm.NetworkRelease{Node: "n1", Endpoints: []fsm.Endpoint{e}})
	if err := set("10.9.0.0/16"); err != nil {
		t.Error(err)
	}
}

func TestAPublishedPortHasOneOwner(t *testing.T) {
	l := networkCluster(t, 1)
	tcp := func(port int) fsm.PublishedPort { return fsm.PublishedPort{Port: port, Target: 1, Protocol: fsm.TCP} }
	udp := func(port int) fsm.PublishedPort { return fsm.PublishedPort{Port: port, Target: 1, Protocol: fsm.UDP} }
	deploys := func(project string, ports ...fsm.PublishedPort) bool {
		l.DeployImage(t, project, "n1", private(ports...))
		for d := range l.State().DeploymentsOf(project, 0) {
			if d.Failure != nil && d.Failure.Code != errs.Conflict {
				t.Errorf("%+v", d.Failure)
			}
			return d.Status == fsm.StatusActive
		}
		return false
	}
	first := deploys("git", tcp(2222))
	if again := deploys("git", tcp(2222)); !first || !again || !deploys("vpn", udp(2222), udp(22), udp(443), udp(7400)) {
		t.Error("a free port or the project's own was refused")
	}
	for _, taken := range []fsm.PublishedPort{tcp(2222), tcp(22), tcp(80), tcp(443), tcp(7400), tcp(7401), udp(7401), tcp(7480)} {
		if deploys("other", taken) {
			t.Errorf("%s was published", taken)
		}
	}
	if !deploys("git") || !deploys("other", tcp(2222)) {
		t.Error("a released port was refused")
	}
	a, b := fsmtest.Service("a", "1"), fsmtest.Service("b", "1")
	a.Spec, b.Spec = private(tcp(25)), private(tcp(25))
	if err := fsm.CheckServices([]fsm.Service{a, b}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("two services publish one port: %v", err)
	}
}

func TestInvalidNetworkSettings(t *testing.T) {
	port := fsm.PublishedPort{Port: 1, Target: 1, Protocol: fsm.TCP}
	for field, all := range map[string][]fsm.Network{
		"links":    {{Links: []string{"a"}}, {Private: true, Links: []string{"Not a name"}}},
		"aliases":  {{Private: true, Aliases: []string{"a b"}}, {Private: true, Networks: []fsm.NetworkMembership{{Name: "a", Aliases: []string{""}}}}},
		"networks": {{Private: true, Networks: []fsm.NetworkMembership{{Name: "a"}, {Name: "a"}}}, {Private: true, Networks: make([]fsm.NetworkMembership, 1)}},
		"dns":      {{Private: true, DNS: []string{"::1"}}, {Private: true, DNS: []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}}},
		"ports": {{Private: true, Ports: []fsm.PublishedPort{port, port}}, {Private: true, Ports: []fsm.PublishedPort{{Port: 1, Target: 1}}},
			{Private: true, Ports: []fsm.PublishedPort{{Port: 65536, Target: 1, Protocol: fsm.UDP}}}},
	} {
		for _, n := range all {
			if err := errs.From(n.Validate()); err == nil || err.Field != "network."+field {
				t.Errorf("%+v: %v", n, err)
			}
		}
	}
}
