package network

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

// cluster drives the state machine as agents do: each container gets its address before it starts.
type cluster struct {
	*fsmtest.Log
	t testing.TB
}

func newCluster(t testing.TB) cluster {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "192.0.2.1:7401", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "192.0.2.2:7401", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	return cluster{l, t}
}

func (c cluster) join(node string, mtu int) {
	key := base64.StdEncoding.EncodeToString([]byte(strings.Repeat(node, 16)))
	c.Must(c.t, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"}, fsm.NetworkJoin{Node: node, Identity: fsm.NetworkIdentity{PublicKey: key, Bridge: node, MTU: mtu}})
}

func joinedCluster(t testing.TB) cluster {
	c := newCluster(t)
	c.join("n1", 1500)
	c.join("n2", 1450)
	return c
}

func spec(n fsm.Network) fsm.Spec {
	s := fsm.DefaultSpec()
	s.Network, s.Network.Private = n, true
	return s
}

func service(name, input string, n fsm.Network) fsm.Service {
	s := fsmtest.Service(name, input)
	s.Spec = spec(n)
	return s
}

// deployPlain makes a single-container project live.
func (c cluster) deployPlain(project, node string, n fsm.Network) {
	c.DeployImage(c.t, project, node, spec(n))
	c.Must(c.t, fsm.NetworkAttach{Node: node, Deployment: c.State().Project(project).Active})
}

// deploy runs a deployment of services until the named service is in its health check. The returned function finishes it.
func (c cluster) deploy(project, node string, preview bool, pauseAt string, services ...fsm.Service) (finish func()) {
	id := fsm.NewID()
	c.Must(c.t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Preview: preview, Spec: fsm.DefaultSpec(), Nodes: []string{node},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}},
		fsm.DeploymentStart{ID: id, Builder: node, Targets: []string{node}})
	run := func(pauseAt string) {
		other := map[string]string{"n1": "n2", "n2": "n1"}[node]
		c.Must(c.t, fsm.NodeStatus{ID: other, State: fsm.NodeAway}) // so that nothing is placed there
		defer c.Must(c.t, fsm.NodeStatus{ID: other, State: fsm.NodeReady})
		for progress := true; progress; {
			progress = false
			for _, w := range c.State().Workloads(c.State().Deployment(id)) {
				reports := fsmtest.ServiceReports(w, services)
				if len(reports) == 0 || w.IsChild() && w.Service == pauseAt && w.Phase == fsm.PhaseHealthCheck {
					continue
				}
				if w.IsChild() && w.Phase == fsm.PhaseUpdatingRoutes {
					c.Must(c.t, fsm.NetworkAttach{Node: reports[0].Node, Deployment: w.ID})
				}
				c.Must(c.t, reports[0])
				progress = true
				break
			}
		}
		if d := c.State().Deployment(id); d.Failure != nil {
			c.t.Fatalf("%+v", d.Failure)
		}
	}
	run(pauseAt)
	return func() { run("") }
}

// containers returns the deployment of each address.
func (c cluster) containers() map[netip.Addr]*fsm.Deployment {
	pool, _ := c.State().NetworkPool()
	all := map[netip.Addr]*fsm.Deployment{}
	for _, n := range c.State().Network().Nodes {
		for _, e := range n.Endpoints {
			all[pool.Addr(e.Offset)] = c.State().Deployment(e.Deployment)
		}
	}
	return all
}

// describe prints a node's plan with the names of containers instead of their addresses.
func (c cluster) describe(node string) string {
	p, containers := PlanFor(c.State(), node), c.containers()
	names := func(addrs []netip.Addr) (out []string) {
		for _, addr := range addrs {
			name := addr.String()
			if d := containers[addr]; d != nil {
				name = fmt.Sprintf("%s#%d", cmp.Or(d.Service, d.Project), d.Number)
			}
			out = append(out, name)
		}
		return out
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: router %s, MTU %d\n", node, p.Router(), p.MTU)
	for _, peer := range p.Peers {
		fmt.Fprintf(&b, "  peer %s at %s for %s\n", peer.Node, peer.Endpoint, p.Pool.Subnet(peer.Subnet))
	}
	for _, w := range p.Workloads {
		fmt.Fprintf(&b, "  %s at %s, internal %t, allows %s\n", names(w.Addresses), w.Addresses, w.Internal, names(w.Allowed))
		for _, s := range w.Services {
			fmt.Fprintf(&b, "    %s = %s -> %s\n", s.Names, s.Address, names(s.Backends))
		}
	}
	for _, port := range p.Ports {
		fmt.Fprintf(&b, "  port %s -> %d of %s\n", port.PublishedPort, port.Target, names(port.Backends))
	}
	return b.String()
}

func TestPlanThroughADeployment(t *testing.T) {
	c := joinedCluster(t)
	var got strings.Builder
	step := func(title string) { fmt.Fprintf(&got, "# %s\n%s%s\n", title, c.describe("n1"), c.describe("n2")) }
	front, back := fsm.NetworkMembership{Name: "front"}, fsm.NetworkMembership{Name: "back", Internal: true}
	shop := func(version string) []fsm.Service {
		return []fsm.Service{
			service("api", version, fsm.Network{Networks: []fsm.NetworkMembership{{Name: "front", Aliases: []string{"Backend"}}, back}, Links: []string{"billing", "nosy"}}),
			service("db", "1", fsm.Network{Networks: []fsm.NetworkMembership{back}, Aliases: []string{"postgres"}}),
			service("web", version, fsm.Network{Networks: []fsm.NetworkMembership{front}, Ports: []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}}}),
		}
	}
	c.deploy("shop", "n1", false, "", shop("1")...)
	c.deployPlain("billing", "n2", fsm.Network{Links: []string{"shop"}})
	c.deployPlain("nosy", "n2", fsm.Network{Links: []string{"billing"}})
	step("Services reach those that share a segment. Only a link that both sides declare connects projects.")
	finish := c.deploy("shop", "n2", false, "web", shop("2")...)
	step("Before the switch, the new services see each other and the unchanged database. Nothing else sees them.")
	finish()
	step("After the switch, the same addresses lead to the new services. The old ones see each other while they drain.")
	c.deploy("shop", "n2", true, "", shop("3")...)
	step("A preview reaches only its own services, and has no links or ports.")

	const golden = "testdata/plan.txt"
	if *rewrite {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if diff := gocmp.Diff(string(want), got.String()); diff != "" || err != nil {
		t.Errorf("%v; if the change is intended, use -rewrite (-want +got):\n%s", err, diff)
	}
}

func TestServicesOfAFailedDeploymentReachEachOtherWhileTheyStop(t *testing.T) {
	c := joinedCluster(t)
	c.deploy("shop", "n1", false, "", service("db", "1", fsm.Network{}), service("web", "1", fsm.Network{}))
	c.deploy("shop", "n1", false, "web", service("db", "2", fsm.Network{}), service("web", "2", fsm.Network{}))
	before := c.describe("n1")
	for d := range c.State().ParentsIn(fsm.StatusRunning) {
		c.Must(t, fsm.DeploymentCancel{ID: d.ID})
	}
	if diff := gocmp.Diff(before, c.describe("n1")); diff != "" || !strings.Contains(before, "-> [db#2]") {
		t.Errorf("the plan was\n%s\nand has changed:\n%s", before, diff)
	}
}

func TestBackendsPreferHealthyReplicasOnReachableNodes(t *testing.T) {
	ready, away := &fsm.Node{ID: "n1", State: fsm.NodeReady}, &fsm.Node{ID: "n2", State: fsm.NodeAway}
	const starting = "starting"
	type replica struct {
		node   *fsm.Node
		status fsm.HealthStatus
	}
	for _, c := range []struct {
		replicas []replica
		want     string
	}{
		{[]replica{{ready, fsm.HealthHealthy}, {ready, fsm.HealthUnhealthy}, {away, fsm.HealthHealthy}, {ready, starting}, {ready, fsm.HealthHealthy}}, "[0 4]"},
		{[]replica{{ready, fsm.HealthUnhealthy}, {away, fsm.HealthHealthy}, {ready, starting}}, "[0 1]"},
		{[]replica{{ready, starting}}, "[0]"},
		{[]replica{{ready, fsm.HealthUnknown}, {ready, fsm.HealthDegraded}}, "[1]"},
		{[]replica{{ready, fsm.HealthUnknown}, {ready, fsm.HealthUnhealthy}}, "[0]"},
	} {
		all := topology{byID: map[string]*group{}}
		var replicas []*fsm.Deployment
		for i, r := range c.replicas {
			d := &fsm.Deployment{ID: fmt.Sprint(i), Status: fsm.StatusActive}
			if r.status != starting {
				d.Instances = []fsm.Instance{{Node: r.node.ID, Status: r.status}}
			}
			all.byID[d.ID], replicas = &group{d, "", []endpoint{{r.node, netip.AddrFrom4([4]byte{3: byte(i)}), false}, {r.node, netip.AddrFrom4([4]byte{2: 1, 3: byte(100 + i)}), true}}}, append(replicas, d)
		}
		if got := strings.ReplaceAll(fmt.Sprint(all.backends(replicas)), "0.0.0.", ""); got != c.want {
			t.Errorf("the backends are %s, want %s", got, c.want)
		}
	}
}

// Whatever is deployed, traffic is allowed in both directions or in neither, and never between projects without mutual links.
func TestPlansIsolateProjects(t *testing.T) {
	projects, nodes := []string{"a", "b", "c"}, []string{"n1", "n2"}
	settings := rapid.Custom(func(r *rapid.T) (n fsm.Network) {
		n.Links = rapid.SliceOfN(rapid.SampledFrom(projects), 0, 3).Draw(r, "links")
		for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"default", "x"}), 0, 2, rapid.ID).Draw(r, "segments") {
			n.Networks = append(n.Networks, fsm.NetworkMembership{Name: name})
		}
		return n
	})
	rapid.Check(t, func(r *rapid.T) {
		c := joinedCluster(t)
		for i := range rapid.IntRange(1, 4).Draw(r, "deployments") {
			project, node := rapid.SampledFrom(projects).Draw(r, "project"), rapid.SampledFrom(nodes).Draw(r, "node")
			if rapid.Bool().Draw(r, "plain") {
				c.deployPlain(project, node, settings.Draw(r, "app"))
				continue
			}
			c.deploy(project, node, rapid.Bool().Draw(r, "preview"), "", service("web", fmt.Sprint(i), settings.Draw(r, "web")), service("db", fmt.Sprint(i), settings.Draw(r, "db")))
		}
		containers, allowed := c.containers(), map[[2]netip.Addr]bool{}
		for _, node := range nodes {
			p := PlanFor(c.State(), node)
			first, _ := json.Marshal(p)
			if second, _ := json.Marshal(PlanFor(c.State(), node)); string(first) != string(second) {
				r.Fatalf("two plans of one state differ:\n%s\n%s", first, second)
			}
			for _, w := range p.Workloads {
				for _, other := range w.Allowed {
					allowed[[2]netip.Addr{w.Addresses[0], other}] = true
				}
				for _, s := range w.Services {
					if slices.ContainsFunc(s.Backends, func(b netip.Addr) bool { return !slices.Contains(w.Allowed, b) }) {
						r.Fatalf("%s resolves to a container that is not allowed:\n%s", s.Names, c.describe(node))
					}
				}
			}
		}
		for pair := range allowed {
			a, b := containers[pair[0]], containers[pair[1]]
			switch {
			case !allowed[[2]netip.Addr{pair[1], pair[0]}]:
				r.Fatalf("%v is allowed in one direction", pair)
			case (a.Preview || b.Preview) && a.Parent != b.Parent:
				r.Fatalf("%v leaves a preview", pair)
			case a.Project != b.Project && !slices.Contains(a.Spec.Network.Links, b.Project):
				r.Fatalf("%v connects %s and %s without a link", pair, a.Project, b.Project)
			}
		}
		for addr := range containers {
			if !allowed[[2]netip.Addr{addr, addr}] {
				r.Fatalf("%s cannot reach its own service", addr)
			}
		}
	})
}

func TestADatabaseKeepsItsNameBesideAContainerOfThatProject(t *testing.T) {
	c := joinedCluster(t)
	db := must(attach.Define(attach.Options{Engine: fsm.EngineRedis}))
	db.Spec.Env = map[string]fsm.Sealed{}
	for name, value := range db.Env {
		db.Spec.Env[name] = fsm.Sealed{Key: "k1", Box: []byte(value)}
	}
	image := &fsm.Image{Reference: "docker.io/library/" + db.Image}
	add, deploy := fsm.NewID(), fsm.NewID()
	c.Must(t, fsm.DatabaseAdd{ID: add, Project: db.Service, Create: true,
		Database: fsm.DatabaseChange{Service: db.Service, Engine: db.Engine, Variable: db.Variable, Image: image, Spec: db.Spec}})
	c.Run(t, add, "n1", nil)
	c.Must(t, fsm.DeploymentCreate{ID: deploy, Project: db.Service, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}})
	live := c.Run(t, deploy, "n1", nil)
	for _, w := range c.State().Workloads(live) {
		c.Must(t, fsm.NetworkAttach{Node: "n1", Deployment: w.ID})
	}
	var named []string
	for _, w := range PlanFor(c.State(), "n1").Workloads {
		for _, s := range w.Services {
			if slices.Contains(s.Names, db.Service) {
				named = append(named, s.Name)
			}
		}
	}
	if !slices.Equal(named, []string{db.Service, db.Service}) {
		t.Errorf("in the two containers, the name resolves to the services %q:\n%s", named, c.describe("n1"))
	}
}
