package systemtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// inNamespace is dockertest.InNamespace, with one build of the binary for all such tests.
func inNamespace(t *testing.T) bool {
	t.Helper()
	runDir(t) // skips the test if -short is set
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	return dockertest.InNamespace(t, "KONTIKI_BINARY="+path)
}

// linked is a cluster that runs the projects web, db and stranger on every node. Only web and db link to each other.
type linked struct {
	*cluster
	hosts   []*dockertest.Namespace // by node
	engines []string
	app     string
}

const (
	databasePort  = 5432 // no spec or image declares it
	publishedPort = 15432
	callTimeout   = slack * 5 * time.Second
)

var embeddedDNS = netip.MustParseAddr("127.0.0.11")

func (c *linked) deploy(t *testing.T, project string, n fsm.Network) fsm.Deployment {
	t.Helper()
	n.Private = true
	return c.image(t, project, c.app, api.Spec{Replicas: everywhere(), Health: quick(), StopGrace: ptr(fsm.Millis(500)), Network: &n})
}

// deployDB deploys db, and starts a server in each container that responds with the node and the deployment's number.
func (c *linked) deployDB(t *testing.T) {
	t.Helper()
	d := c.ends(t, c.deploy(t, "db", fsm.Network{Links: []string{"web"}, Ports: []fsm.PublishedPort{
		{Port: publishedPort, Target: databasePort, Protocol: fsm.TCP}, {Port: publishedPort, Target: databasePort, Protocol: fsm.UDP}}}), fsm.StatusActive)
	for i, n := range c.nodes {
		c.inside(t, i, "db").Serve(t, databasePort, fmt.Sprintf("%s#%d", n.name, d.Number))
	}
}

func (c *linked) deployAll(t *testing.T) {
	t.Helper()
	c.app = appImage(t, "v1", slices.Compact(slices.Clone(c.engines))...)
	web, stranger := c.deploy(t, "web", fsm.Network{Links: []string{"db"}}), c.deploy(t, "stranger", fsm.Network{Links: []string{"db"}})
	c.deployDB(t)
	c.ends(t, web, fsm.StatusActive)
	c.ends(t, stranger, fsm.StatusActive)
}

// inside returns the network namespace of a project's live container on the ith node.
func (c *linked) inside(t *testing.T, i int, project string) *dockertest.Namespace {
	t.Helper()
	p, err := c.client(t).Project(t.Context(), project)
	if err != nil {
		t.Fatal(err)
	}
	return dockertest.NamespaceOf(t, c.engines[i], c.container(t, i, "kontiki.deployment="+p.Active).ID)
}

// owned returns the ith node's containers that have a label, given as key=value.
func (c *linked) owned(t *testing.T, i int, label string) []dockertest.Container {
	key, value, _ := strings.Cut(label, "=")
	return slices.DeleteFunc(dockertest.ListAll(t, c.engines[i]).Containers, func(x dockertest.Container) bool {
		return x.Labels["kontiki.node"] != c.nodes[i].name || x.Labels[key] != value
	})
}

// container waits until the ith node has exactly one container with the label, and that is running.
func (c *linked) container(t *testing.T, i int, label string) (found dockertest.Container) {
	t.Helper()
	await(t, "one container with "+label+" runs", 30*time.Second, func() error {
		all := c.owned(t, i, label)
		if len(all) != 1 || all[0].State != "running" {
			return fmt.Errorf("there are %+v", all)
		}
		found = all[0]
		return nil
	})
	return found
}

func (c *linked) resolve(t *testing.T, from *dockertest.Namespace, name string) (at netip.AddrPort) {
	t.Helper()
	await(t, name+" resolves", 10*time.Second, func() error {
		addr, err := from.Lookup("udp", embeddedDNS, name)
		at = netip.AddrPortFrom(addr, databasePort)
		return err
	})
	return at
}

// connect opens connections until one reaches the named server, and returns it.
func connect(t *testing.T, from *dockertest.Namespace, protocol string, to netip.AddrPort, server string) (conn dockertest.Conn) {
	t.Helper()
	await(t, fmt.Sprintf("%s to %s reaches %s", protocol, to, server), 15*time.Second, func() (err error) {
		if conn, err = from.Dial(protocol, to, 3*time.Second); err != nil {
			return err
		}
		name, _, err := conn.Call(8000)
		if err != nil || name != server {
			return errors.Join(fmt.Errorf("it reached %q", name), err, conn.Close())
		}
		return nil
	})
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func stillOpen(t *testing.T, conn dockertest.Conn) {
	t.Helper()
	conn.Timeout = callTimeout
	if _, _, err := conn.Call(8); err != nil {
		t.Errorf("the open connection was cut: %v", err)
	}
}

// checkTraffic checks what every container can and cannot reach, and returns the address of db.
func (c *linked) checkTraffic(t *testing.T, number int) (db netip.AddrPort) {
	t.Helper()
	for i := range c.nodes {
		web, stranger := c.inside(t, i, "web"), c.inside(t, i, "stranger")
		db = c.resolve(t, web, "db")
		for _, to := range c.nodes {
			for _, protocol := range []string{"tcp", "udp"} {
				connect(t, web, protocol, db, fmt.Sprintf("%s#%d", to.name, number))
			}
		}
		if addr, err := stranger.Lookup("udp", embeddedDNS, "db"); err == nil {
			t.Errorf("a project without a mutual link resolves db to %s", addr)
		}
		for _, to := range append(c.addresses(t, "db"), db.Addr()) {
			if _, err := stranger.Call("tcp", netip.AddrPortFrom(to, databasePort), callTimeout); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("a project without a mutual link connects to %s: %v", to, err)
			}
		}
		if name, err := web.Call("tcp", c.resolve(t, web, dockertest.OutsideName), callTimeout); name != "outside" {
			t.Errorf("outbound traffic reached %q: %v", name, err)
		}
	}
	c.serves(t, host("web"), "/", "v1")
	return db
}

// addresses returns the addresses of a project's containers.
func (c *linked) addresses(t *testing.T, project string) (all []netip.Addr) {
	for i := range c.nodes {
		for _, x := range c.owned(t, i, "kontiki.project="+project) {
			addr, _, _ := strings.Cut(x.Labels["kontiki.address"], "@")
			all = append(all, netip.MustParseAddr(addr))
		}
	}
	return all
}

// checkCleanup deletes the projects, and waits until nothing of the network is left.
func (c *linked) checkCleanup(t *testing.T) {
	t.Helper()
	for _, project := range []string{"web", "db", "stranger"} {
		if err := c.client(t).DeleteProject(t.Context(), project); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.nodes {
		c.awaitClean(t, i)
	}
}

func (c *linked) awaitClean(t *testing.T, i int) {
	t.Helper()
	await(t, "the network of "+c.nodes[i].name+" is removed", 30*time.Second, func() error {
		if left := c.owned(t, i, "kontiki.managed=true"); len(left) > 0 {
			return fmt.Errorf("there are %+v", left)
		}
		if left := c.hosts[i].Run(t, "", "nft", "list", "tables") + c.hosts[i].Run(t, "", "ip", "-brief", "link"); strings.Contains(left, "kontiki") {
			return errors.New(left)
		}
		return nil
	})
}

func (c *linked) awaitAlert(t *testing.T, kind string, words ...string) {
	t.Helper()
	await(t, "the alert "+kind+" fires", 30*time.Second, func() error {
		alerts, err := c.client(t).Alerts(t.Context(), client.AlertFilter{})
		for _, a := range alerts.Items {
			if a.Kind == kind && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(a.Message, w) }) {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("there are %+v", alerts.Items), err)
	})
}

func startOutside(t *testing.T) *dockertest.Namespace {
	lan := &dockertest.Namespace{}
	dockertest.ServeDNS(t)
	lan.Serve(t, databasePort, "outside")
	return lan
}

// Two nodes share an engine, as in the demo.
func TestProjectNetwork(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	startOutside(t)
	h := dockertest.NewHost(t)
	engine := h.StartEngine(t, "").Host
	c := &linked{hosts: []*dockertest.Namespace{h, h}, engines: []string{engine, engine}}
	c.cluster = startCluster(t, 2, options{hosts: c.hosts, engines: c.engines, env: func(n *node) []string {
		return []string{"KONTIKI_FAULT=docker.network.before=error,docker.network.after=error", "KONTIKI_FAULT_DIR=" + filepath.Join(n.dir, "faults")}
	}})
	if all := dockertest.ListAll(t, engine).Containers; len(all) > 0 {
		t.Errorf("before any project needs the network, there are %+v", all)
	}
	c.deployAll(t)
	for _, point := range []string{"docker.network.before", "docker.network.after"} {
		if fired, _ := filepath.Glob(filepath.Join(filepath.Dir(c.nodes[0].dir), "*", "faults", point+".fired")); len(fired) == 0 {
			t.Errorf("the fault at %s did not fire", point)
		}
	}
	db := c.checkTraffic(t, 1)
	c.deployDB(t)
	web := c.inside(t, 0, "web")
	if again := c.resolve(t, web, "db.internal"); again != db {
		t.Errorf("a redeploy moved db from %s to %s", db, again)
	}
	connect(t, web, "tcp", db, "n2#2")
	c.checkCleanup(t)
}

// The oldest and the newest engine run behind default-deny firewalls, and the nodes are unprivileged.
func TestSystemProjectNetworkAcrossEngines(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	lan := startOutside(t)
	lan.IP(t, "link set lan mtu 1400")
	c := &linked{}
	var daemons []*dockertest.Daemon
	for _, release := range []string{"", dockertest.Forky} {
		h := dockertest.NewHost(t)
		h.IP(t, "link set eth0 mtu 1400")
		h.Run(t, "*filter\n:INPUT DROP\n:FORWARD DROP\n-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT\n"+
			"-A INPUT -p tcp -m multiport --dports 7400:7499,15432 -j ACCEPT\n-A INPUT -p udp -m multiport --dports 7401,15432 -j ACCEPT\nCOMMIT\n", "iptables-restore")
		d := h.StartEngine(t, release)
		daemons, c.hosts, c.engines = append(daemons, d), append(c.hosts, h), append(c.engines, d.Host)
	}
	c.cluster = startCluster(t, 2, options{hosts: c.hosts, engines: c.engines, unprivileged: true, settings: map[string]any{"alerts": map[string]any{"hold": "1ms"}}})
	c.deployAll(t)
	db := c.checkTraffic(t, 1)
	step := func(name string, test func(t *testing.T)) {
		if !t.Run(name, test) {
			t.FailNow()
		}
	}

	step("published ports listen on every node, and no others", func(t *testing.T) {
		for _, h := range c.hosts {
			for _, protocol := range []string{"tcp", "udp"} {
				connect(t, lan, protocol, netip.AddrPortFrom(h.Addr, publishedPort), "n2#1")
			}
		}
		web := netip.AddrPortFrom(c.addresses(t, "web")[0], dockertest.AppPort) // published on 127.0.0.1 for the ingress
		lan.IP(t, fmt.Sprintf("route add %s via %s", web.Addr(), c.hosts[0].Addr))
		if conn, err := lan.Dial("tcp", web, time.Second); err == nil {
			t.Errorf("a neighbor connected to %s", conn.RemoteAddr())
		}
		if d := c.ends(t, c.deploy(t, "stranger", fsm.Network{Ports: []fsm.PublishedPort{{Port: publishedPort, Target: 1, Protocol: fsm.TCP}}}), fsm.StatusFailed); !strings.Contains(d.Failure.Message, "15432/tcp") {
			t.Errorf("%+v", d.Failure)
		}
	})
	step("killing and upgrading the nodes cuts no connection", func(t *testing.T) {
		conn := connect(t, c.inside(t, 0, "web"), "tcp", db, "n2#1")
		holder, replaced := c.container(t, 0, "kontiki.role=holder"), []string{"kontiki.role=router", "kontiki.role=guard"}
		old := map[string]bool{}
		for i := range c.nodes {
			for _, label := range replaced {
				old[c.container(t, i, label).ID] = true
			}
		}
		for _, n := range c.nodes {
			n.kill(t)
		}
		stillOpen(t, conn)
		upgraded := otherBuild(t)
		for _, n := range c.nodes {
			n.binary = upgraded
			n.start(t)
		}
		c.awaitReady(t, c.nodes...)
		// The next step needs the new guard: a repair by the old one is not reported once it has been replaced.
		await(t, "the routers and guards are replaced", 60*time.Second, func() error {
			for i := range c.nodes {
				for _, label := range replaced {
					if now := c.owned(t, i, label); len(now) != 1 || old[now[0].ID] || now[0].State != "running" {
						return fmt.Errorf("there are %+v", now)
					}
				}
			}
			return nil
		})
		stillOpen(t, conn)
		if now := c.container(t, 0, "kontiki.role=holder"); now.ID != holder.ID {
			t.Error("the holder was replaced")
		}
	})
	step("lost rules raise an alert", func(t *testing.T) {
		for line := range strings.Lines(c.hosts[1].Run(t, "", "nft", "list", "tables", "bridge")) {
			c.hosts[1].Run(t, "delete "+line, "nft", "-f", "-")
		}
		c.awaitAlert(t, "network_rules_restored", "n2")
	})
	step("a blocked UDP port raises an alert", func(t *testing.T) {
		c.hosts[1].Run(t, "table ip provider { chain in { type filter hook prerouting priority -300; udp dport 7401 drop; udp sport 7401 drop; }; }\n", "nft", "-f", "-")
		c.awaitAlert(t, "tunnel_blocked", "n1", "n2", "UDP port 7401")
		awaitHealth := func(status fsm.HealthStatus, reason string) {
			await(t, "web is "+string(status), time.Minute, func() error {
				p, err := c.client(t).Project(t.Context(), "web")
				if err == nil && (p.Health.Status != status || !strings.Contains(p.Health.Reason, reason)) {
					err = fmt.Errorf("its health is %+v", p.Health)
				}
				return err
			})
		}
		awaitHealth(fsm.HealthDegraded, "cannot reach db on node")
		c.hosts[1].Run(t, "", "nft", "delete table ip provider")
		awaitHealth(fsm.HealthHealthy, "")
	})
	step("the network recovers from a stopped holder and a removed router", func(t *testing.T) {
		dockertest.Stop(t, c.engines[0], c.container(t, 0, "kontiki.role=holder").ID)
		dockertest.Remove(t, c.engines[1], c.container(t, 1, "kontiki.role=router").ID)
		c.checkTraffic(t, 1)
	})
	step("after a reboot no container starts before the guard", func(t *testing.T) {
		n := c.nodes[0]
		n.kill(t)
		dockertest.Stop(t, c.engines[0], c.container(t, 0, "kontiki.role=guard").ID) // the engine would start it
		daemons[0].Kill()
		markers, err := filepath.Glob("/run/kontiki-network/*-n1")
		if len(markers) != 1 || errors.Join(err, os.RemoveAll(markers[0])) != nil {
			t.Fatalf("the markers are %v: %v", markers, err)
		}
		daemons[0].Restart(t)
		for _, x := range c.owned(t, 0, "kontiki.role=app") {
			if x.State == "running" {
				t.Errorf("%s runs unguarded", x.Names)
			}
		}
		n.start(t)
		c.awaitReady(t, n)
		connect(t, c.inside(t, 0, "web"), "tcp", db, "n2#1")
	})
	step("a removed node removes its network", func(t *testing.T) {
		if err := c.client(t).RemovePeer(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		c.nodes[1].awaitEnd(t, 60*time.Second)
		c.awaitClean(t, 1)
		c.nodes = c.nodes[:1]
		c.checkCleanup(t)
	})
}

func TestSystemDevNodeRunsTheProjectNetworkAndRemovesIt(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	here := &dockertest.Namespace{}
	engine := here.StartEngine(t, "").Host
	n := &node{name: "dev", dir: runDir(t), env: []string{"DOCKER_HOST=" + engine}}
	server := n.command(t, "server", "--dev", "--json")
	server.Stderr, server.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := server.StdoutPipe()
	if err := errors.Join(err, server.Start()); err != nil {
		t.Fatal(err)
	}
	var started struct{ API, Ingress, Token string }
	if err := json.NewDecoder(out).Decode(&started); err != nil {
		t.Fatal(err)
	}
	n.api, n.ingress = started.API, started.Ingress
	c := &linked{cluster: &cluster{nodes: []*node{n}, token: started.Token}, hosts: []*dockertest.Namespace{here}, engines: []string{engine}, app: appImage(t, "v1", engine)}
	site := t.TempDir()
	if err := os.WriteFile(filepath.Join(site, "index.html"), []byte("hello"), 0o644); err != nil {
		t.Fatal(err)
	}
	n.run(t, "deploy", site, "--project", "site")
	if c.serves(t, host("site"), "/", "hello"); len(c.owned(t, 0, "kontiki.managed=true")) > 0 {
		t.Error("a site started a container")
	}
	c.deployDB(t)
	connect(t, here, "tcp", netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), publishedPort), "dev#1")
	if err := server.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	t.Log(server.Wait())
	c.awaitClean(t, 0)
}

// otherBuild returns a copy of the binary under test that has a different digest.
func otherBuild(t *testing.T) string {
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if path = filepath.Join(runDir(t), "kontiki"); err == nil {
		err = errors.Join(os.WriteFile(path, append(program, 0), 0o755), os.Chmod(filepath.Dir(path), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// placeOn runs the node on a host of a test that is inNamespace. Nodes on one host use different ports.
func (c *cluster) placeOn(n *node, h *dockertest.Namespace) {
	base := 7400
	for _, other := range c.nodes {
		if strings.HasPrefix(other.cluster, h.Addr.String()+":") {
			base += 100
		}
	}
	at := func(port int) string { return fmt.Sprint(h.Addr, ":", base+port) }
	n.enter, n.ports = h.Enter(), ports{at(1), at(0), at(80), at(43)}
}

// dropPrivileges runs the node as the package does: as a user who may use the engine, without capabilities.
func (n *node) dropPrivileges(t *testing.T, engine string) {
	t.Helper()
	const user = 64000
	program, err := binary()
	socket := strings.TrimPrefix(engine, "unix://")
	var stat syscall.Stat_t
	err = errors.Join(err, os.Chown(n.dir, user, user), os.Chown(filepath.Join(n.dir, "faults"), user, user), syscall.Stat(socket, &stat))
	for _, path := range []string{n.dir, socket, program} {
		if dir := filepath.Dir(path); strings.HasPrefix(filepath.Base(dir), "kontiki-") { // created by a test
			err = errors.Join(err, os.Chmod(dir, 0o711))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	n.enter = append(n.enter, "setpriv", fmt.Sprint("--reuid=", user), fmt.Sprint("--regid=", user), fmt.Sprint("--groups=", stat.Gid), "--no-new-privs", "--pdeathsig=keep")
}
