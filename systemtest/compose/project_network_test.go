package compose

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

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func deployAll(t *testing.T, c *harness.LinkedCluster) {
	t.Helper()
	c.App = harness.AppImage(t, "v1", slices.Compact(slices.Clone(c.Engines))...)
	web, stranger := c.Deploy(t, "web", fsm.Network{Links: []string{"db"}}), c.Deploy(t, "stranger", fsm.Network{Links: []string{"db"}})
	c.DeployDB(t)
	c.AwaitStatus(t, web, fsm.StatusActive)
	c.AwaitStatus(t, stranger, fsm.StatusActive)
}

func stillOpen(t *testing.T, conn dockertest.Conn) {
	t.Helper()
	conn.Timeout = harness.CallTimeout
	if _, _, err := conn.Call(8); err != nil {
		t.Errorf("the open connection was cut: %v", err)
	}
}

// checkTraffic checks what every container can and cannot reach, and returns the address of db.
func checkTraffic(t *testing.T, c *harness.LinkedCluster, number int) (db netip.AddrPort) {
	t.Helper()
	for i := range c.Nodes {
		web, stranger := c.Inside(t, i, "web"), c.Inside(t, i, "stranger")
		db = c.Resolve(t, web, "db")
		for _, to := range c.Nodes {
			for _, protocol := range []string{"tcp", "udp"} {
				harness.Connect(t, web, protocol, db, fmt.Sprintf("%s#%d", to.Name, number))
			}
		}
		if addr, err := stranger.Lookup("udp", harness.EmbeddedDNS, "db"); err == nil {
			t.Errorf("a project without a mutual link resolves db to %s", addr)
		}
		for _, to := range append(addresses(t, c, "db"), db.Addr()) {
			if _, err := stranger.Call("tcp", netip.AddrPortFrom(to, harness.DatabasePort), harness.CallTimeout); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("a project without a mutual link connects to %s: %v", to, err)
			}
		}
		if name, err := web.Call("tcp", c.Resolve(t, web, dockertest.OutsideName), harness.CallTimeout); name != "outside" {
			t.Errorf("outbound traffic reached %q: %v", name, err)
		}
	}
	c.AwaitServing(t, harness.Host("web"), "/", "v1")
	return db
}

// addresses returns the addresses of a project's containers.
func addresses(t *testing.T, c *harness.LinkedCluster, project string) (all []netip.Addr) {
	for i := range c.Nodes {
		for _, x := range c.Owned(t, i, "kontiki.project="+project) {
			addr, _, _ := strings.Cut(x.Labels["kontiki.address"], "@")
			all = append(all, netip.MustParseAddr(addr))
		}
	}
	return all
}

// checkCleanup deletes the projects, and waits until nothing of the network is left.
func checkCleanup(t *testing.T, c *harness.LinkedCluster) {
	t.Helper()
	for _, project := range []string{"web", "db", "stranger"} {
		if err := c.Client(t).DeleteProject(t.Context(), project); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.Nodes {
		awaitClean(t, c, i)
	}
}

func awaitClean(t *testing.T, c *harness.LinkedCluster, i int) {
	t.Helper()
	harness.Await(t, "the network of "+c.Nodes[i].Name+" is removed", 30*time.Second, func() error {
		if left := c.Owned(t, i, "kontiki.managed=true"); len(left) > 0 {
			return fmt.Errorf("there are %+v", left)
		}
		if left := c.Hosts[i].Run(t, "", "nft", "list", "tables") + c.Hosts[i].Run(t, "", "ip", "-brief", "link"); strings.Contains(left, "kontiki") {
			return errors.New(left)
		}
		return nil
	})
}

func startOutside(t *testing.T) *dockertest.Namespace {
	lan := &dockertest.Namespace{}
	dockertest.ServeDNS(t)
	lan.Serve(t, harness.DatabasePort, "outside")
	return lan
}

// Two nodes share an engine, as in the demo.
func TestProjectNetwork(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	startOutside(t)
	h := dockertest.NewHost(t)
	engine := h.StartEngine(t, "", `"dns-opts":["ndots:2"]`).Host // as from the host's resolv.conf
	c := &harness.LinkedCluster{Hosts: []*dockertest.Namespace{h, h}, Engines: []string{engine, engine}}
	c.Cluster = harness.StartCluster(t, 2, harness.Options{Hosts: c.Hosts, Engines: c.Engines, Env: func(n *harness.Node) []string {
		return []string{"KONTIKI_FAULT=docker.network.before=error,docker.network.after=error", "KONTIKI_FAULT_DIR=" + filepath.Join(n.Dir, "faults")}
	}})
	if all := dockertest.ListAll(t, engine).Containers; len(all) > 0 {
		t.Errorf("before any project needs the network, there are %+v", all)
	}
	deployAll(t, c)
	for _, point := range []string{"docker.network.before", "docker.network.after"} {
		if fired, _ := filepath.Glob(filepath.Join(filepath.Dir(c.Nodes[0].Dir), "*", "faults", point+".fired")); len(fired) == 0 {
			t.Errorf("the fault at %s did not fire", point)
		}
	}
	db := checkTraffic(t, c, 1)
	c.DeployDB(t)
	web := c.Inside(t, 0, "web")
	if again := c.Resolve(t, web, "db.internal"); again != db {
		t.Errorf("a redeploy moved db from %s to %s", db, again)
	}
	harness.Connect(t, web, "tcp", db, "n2#2")
	checkCleanup(t, c)
}

// The oldest and the newest engine run behind default-deny firewalls, and the nodes are unprivileged.
func TestSystemProjectNetworkAcrossEngines(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	lan := startOutside(t)
	lan.IP(t, "link set lan mtu 1400")
	c := &harness.LinkedCluster{}
	var daemons []*dockertest.Daemon
	for _, release := range []string{"", dockertest.Forky} {
		h := dockertest.NewHost(t)
		h.IP(t, "link set eth0 mtu 1400")
		h.Run(t, "*filter\n:INPUT DROP\n:FORWARD DROP\n-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT\n"+
			"-A INPUT -p tcp -m multiport --dports 7400:7499,15432 -j ACCEPT\n-A INPUT -p udp -m multiport --dports 7401,15432 -j ACCEPT\nCOMMIT\n", "iptables-restore")
		d := h.StartEngine(t, release)
		daemons, c.Hosts, c.Engines = append(daemons, d), append(c.Hosts, h), append(c.Engines, d.Host)
	}
	c.Cluster = harness.StartCluster(t, 2, harness.Options{Hosts: c.Hosts, Engines: c.Engines, Unprivileged: true, Settings: map[string]any{"alerts": map[string]any{"hold": "1ms"}}})
	deployAll(t, c)
	db := checkTraffic(t, c, 1)
	step := func(name string, test func(t *testing.T)) {
		if !t.Run(name, test) {
			t.FailNow()
		}
	}

	step("published ports listen on every node, and no others", func(t *testing.T) {
		for _, h := range c.Hosts {
			for _, protocol := range []string{"tcp", "udp"} {
				harness.Connect(t, lan, protocol, netip.AddrPortFrom(h.Addr, harness.PublishedPort), "n2#1")
			}
		}
		web := netip.AddrPortFrom(addresses(t, c, "web")[0], dockertest.AppPort) // published on 127.0.0.1 for the ingress
		lan.IP(t, fmt.Sprintf("route add %s via %s", web.Addr(), c.Hosts[0].Addr))
		if conn, err := lan.Dial("tcp", web, time.Second); err == nil {
			t.Errorf("a neighbor connected to %s", conn.RemoteAddr())
		}
		if d := c.AwaitStatus(t, c.Deploy(t, "stranger", fsm.Network{Ports: []fsm.PublishedPort{{Port: harness.PublishedPort, Target: 1, Protocol: fsm.TCP}}}), fsm.StatusFailed); !strings.Contains(d.Failure.Message, "15432/tcp") {
			t.Errorf("%+v", d.Failure)
		}
	})
	step("killing and upgrading the nodes cuts no connection", func(t *testing.T) {
		conn := harness.Connect(t, c.Inside(t, 0, "web"), "tcp", db, "n2#1")
		holder, replaced := c.Container(t, 0, "kontiki.role=holder"), []string{"kontiki.role=router", "kontiki.role=guard"}
		old := map[string]bool{}
		for i := range c.Nodes {
			for _, label := range replaced {
				old[c.Container(t, i, label).ID] = true
			}
		}
		for _, n := range c.Nodes {
			n.Kill(t)
		}
		stillOpen(t, conn)
		upgraded := otherBuild(t)
		for _, n := range c.Nodes {
			n.Binary = upgraded
			n.Start(t)
		}
		c.AwaitReady(t, c.Nodes...)
		// The next step needs the new guard: a repair by the old one is not reported once it has been replaced.
		harness.Await(t, "the routers and guards are replaced", 60*time.Second, func() error {
			for i := range c.Nodes {
				for _, label := range replaced {
					if now := c.Owned(t, i, label); len(now) != 1 || old[now[0].ID] || now[0].State != "running" {
						return fmt.Errorf("there are %+v", now)
					}
				}
			}
			return nil
		})
		stillOpen(t, conn)
		if now := c.Container(t, 0, "kontiki.role=holder"); now.ID != holder.ID {
			t.Error("the holder was replaced")
		}
	})
	step("lost rules raise an alert", func(t *testing.T) {
		for line := range strings.Lines(c.Hosts[1].Run(t, "", "nft", "list", "tables", "bridge")) {
			c.Hosts[1].Run(t, "delete "+line, "nft", "-f", "-")
		}
		c.AwaitAlert(t, "network_rules_restored", "n2")
	})
	step("a blocked UDP port raises an alert", func(t *testing.T) {
		c.Hosts[1].Run(t, "table ip provider { chain in { type filter hook prerouting priority -300; udp dport 7401 drop; udp sport 7401 drop; }; }\n", "nft", "-f", "-")
		c.AwaitAlert(t, "tunnel_blocked", "n1", "n2", "UDP port 7401")
		awaitHealth := func(status fsm.HealthStatus, reason string) {
			harness.Await(t, "web is "+string(status), time.Minute, func() error {
				p, err := c.Client(t).Project(t.Context(), "web")
				if err == nil && (p.Health.Status != status || !strings.Contains(p.Health.Reason, reason)) {
					err = fmt.Errorf("its health is %+v", p.Health)
				}
				return err
			})
		}
		awaitHealth(fsm.HealthDegraded, "cannot reach db on node")
		c.Hosts[1].Run(t, "", "nft", "delete table ip provider")
		awaitHealth(fsm.HealthHealthy, "")
	})
	step("the network recovers from a stopped holder and a removed router", func(t *testing.T) {
		dockertest.Stop(t, c.Engines[0], c.Container(t, 0, "kontiki.role=holder").ID)
		dockertest.Remove(t, c.Engines[1], c.Container(t, 1, "kontiki.role=router").ID)
		checkTraffic(t, c, 1)
	})
	step("after a reboot no container starts before the guard", func(t *testing.T) {
		n, stale := c.Nodes[0], []*dockertest.Namespace{c.Inside(t, 0, "db"), c.Inside(t, 0, "web"), c.Inside(t, 0, "stranger")}
		n.Kill(t)
		for _, ns := range stale { // the test's sockets keep these namespaces on the bridge, with the addresses of the next containers
			ns.IP(t, "link set eth0 down")
		}
		dockertest.Stop(t, c.Engines[0], c.Container(t, 0, "kontiki.role=guard").ID) // the engine would start it
		daemons[0].Kill()
		markers, err := filepath.Glob("/run/kontiki-network/*-n1")
		if len(markers) != 1 || errors.Join(err, os.RemoveAll(markers[0])) != nil {
			t.Fatalf("the markers are %v: %v", markers, err)
		}
		daemons[0].Restart(t)
		for _, x := range c.Owned(t, 0, "kontiki.role=app") {
			if x.State == "running" {
				t.Errorf("%s runs unguarded", x.Names)
			}
		}
		n.Start(t)
		c.AwaitReady(t, n)
		harness.Connect(t, c.Inside(t, 0, "web"), "tcp", db, "n2#1")
	})
	step("an upgrade of the engine keeps the projects connected and isolated", func(t *testing.T) {
		c.Inside(t, 0, "db") // waits for the repairs that follow the reboot
		c.Inside(t, 0, "stranger")
		before := len(c.Owned(t, 0, "kontiki.role=app")) + 1
		daemons[0].Upgrade(t, dockertest.Forky)
		harness.Await(t, "all containers have their MAC addresses", 3*time.Minute, func() error {
			all := slices.Concat(c.Owned(t, 0, "kontiki.role=app"), c.Owned(t, 0, "kontiki.role=holder"))
			for _, x := range all {
				for _, n := range x.NetworkSettings.Networks {
					if x.State != "running" || !strings.HasPrefix(n.MacAddress, "02:4b:") && !strings.HasPrefix(n.MacAddress, "02:4c:") {
						return fmt.Errorf("%s is %s with the address %q", x.Names, x.State, n.MacAddress)
					}
				}
			}
			if len(all) != before {
				return fmt.Errorf("there are %+v", all)
			}
			return nil
		})
		c.Inside(t, 0, "db").Serve(t, harness.DatabasePort, "n1#1")
		checkTraffic(t, c, 1)
	})
	step("a removed node removes its network", func(t *testing.T) {
		if err := c.Client(t).RemovePeer(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		c.Nodes[1].AwaitEnd(t, 60*time.Second)
		awaitClean(t, c, 1)
		c.Nodes = c.Nodes[:1]
		checkCleanup(t, c)
	})
}

func TestSystemDevNodeRunsTheProjectNetworkAndRemovesIt(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	here := &dockertest.Namespace{}
	engine := here.StartEngine(t, "").Host
	n := &harness.Node{Name: "dev", Dir: harness.RunDir(t), Env: []string{"DOCKER_HOST=" + engine}}
	server := n.Command(t, "server", "--dev", "--json")
	server.Stderr, server.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := server.StdoutPipe()
	if err := errors.Join(err, server.Start()); err != nil {
		t.Fatal(err)
	}
	var started struct{ API, Ingress, Token string }
	if err := json.NewDecoder(out).Decode(&started); err != nil {
		t.Fatal(err)
	}
	n.APIAddr, n.IngressAddr = started.API, started.Ingress
	c := &harness.LinkedCluster{Cluster: &harness.Cluster{Nodes: []*harness.Node{n}, Token: started.Token}, Hosts: []*dockertest.Namespace{here}, Engines: []string{engine}, App: harness.AppImage(t, "v1", engine)}
	site := t.TempDir()
	if err := os.WriteFile(filepath.Join(site, "index.html"), []byte("hello"), 0o644); err != nil {
		t.Fatal(err)
	}
	n.Run(t, "deploy", site, "--project", "site")
	if c.AwaitServing(t, harness.Host("site"), "/", "hello"); len(c.Owned(t, 0, "kontiki.managed=true")) > 0 {
		t.Error("a site started a container")
	}
	c.DeployDB(t)
	harness.Connect(t, here, "tcp", netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), harness.PublishedPort), "dev#1")
	if err := server.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	t.Log(server.Wait())
	awaitClean(t, c, 0)
}

func TestSystemCleanupRemovesTheRulesOfAStoppedGuard(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	h := dockertest.NewHost(t)
	engine := h.StartEngine(t, "").Host
	c := &harness.LinkedCluster{Hosts: []*dockertest.Namespace{h}, Engines: []string{engine}, App: harness.AppImage(t, "v1", engine)}
	c.Cluster = harness.StartCluster(t, 1, harness.Options{Hosts: c.Hosts, Engines: c.Engines})
	c.DeployDB(t)
	n := c.Nodes[0]
	n.Kill(t)
	dockertest.Stop(t, engine, c.Container(t, 0, "kontiki.role=guard").ID)
	if tables := h.Run(t, "", "nft", "list", "tables"); !strings.Contains(tables, "kontiki") {
		t.Fatalf("the stopped guard left no rules: %s", tables)
	}
	n.Run(t, "node", "cleanup", "--data", n.Data(), "--yes")
	awaitClean(t, c, 0)
}

// otherBuild returns a copy of the binary under test that has a different digest.
func otherBuild(t *testing.T) string {
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if path = filepath.Join(harness.RunDir(t), "kontiki"); err == nil {
		err = errors.Join(os.WriteFile(path, append(program, 0), 0o755), os.Chmod(filepath.Dir(path), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}
