package router

import (
	"cmp"
	"errors"
	"fmt"
	"net"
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
	"kontiki/internal/network"
)

func TestRouterOnOneNode(t *testing.T) {
	t.Parallel()
	if !dockertest.InNamespace(t) {
		return
	}
	dockertest.ServeDNS(t)
	lan := &dockertest.Namespace{}
	lan.Serve(t, port, "outside")
	outside := netip.AddrPortFrom(dockertest.LANGateway, port)
	n := newHost(t).newNode(t, 1)
	web, db, newWeb, newDB, stranger := n.run(t, "web"), n.run(t, "db"), n.run(t, "new-web"), n.run(t, "new-db"), n.run(t, "stranger")
	version := func(backends ...container) func(...container) network.Workload {
		return project([]network.Service{service(1, "db", backends...), service(2, "web", web), service(3, "stopped")}, web, db, newWeb, newDB)
	}
	other := project([]network.Service{service(4, "db", stranger)}, stranger)(stranger)
	reset := func(t *testing.T) {
		n.plan.Workloads, n.plan.Ports = []network.Workload{version(db)(web, db), version(newDB)(newWeb, newDB), other}, nil
		apply(t, n)
	}
	step := func(name string, test func(t *testing.T)) {
		t.Run(name, func(t *testing.T) { reset(t); test(t) })
	}

	t.Run("a holder forwards nothing until the router has written its rules", func(t *testing.T) {
		router := n.start(t, "router")
		router.await(t, "it reports the missing plan", func(s network.Status) bool { return s.Error != "" })
		if got := n.holder.Run(t, "", "cat", "/proc/sys/net/ipv4/conf/eth0/forwarding"); got != "0\n" {
			t.Errorf("forwarding is %q", got)
		}
		n.router = router
	})
	step("each version sees its own backend at the same address", func(t *testing.T) {
		reaches(t, web.Namespace, serviceAt(1), "db")
		reaches(t, newWeb.Namespace, serviceAt(1), "new-db")
		reaches(t, web.Namespace, db.at(), "db")
		reaches(t, web.Namespace, serviceAt(2), "web") // itself
		c, _ := open(t, web.Namespace, "udp", serviceAt(1))
		if _, source, err := c.Call(8000); source != web.addr.String() || err != nil {
			t.Errorf("a fragmented datagram came from %q: %v", source, err)
		}
		if _, err := web.Call("tcp", serviceAt(3), patience); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a service without backends: %v", err)
		}
	})
	step("other projects are refused", func(t *testing.T) {
		for _, to := range []netip.AddrPort{db.at(), serviceAt(1)} {
			if _, err := stranger.Call("tcp", to, patience); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s: %v", to, err)
			}
			blocked(t, stranger.Namespace, to)
		}
		// Neither a direct frame nor a detour through the host gets past the router.
		for _, mac := range []string{"", "02:42:00:00:00:03", "ff:ff:ff:ff:ff:ff"} {
			for _, c := range [][2]container{{stranger, db}, {db, stranger}} {
				c[0].IP(t, fmt.Sprintf("neigh replace %s lladdr %s dev eth0", c[1].addr, cmp.Or(mac, network.MAC(network.ContainerMAC, c[1].addr).String())))
			}
			blocked(t, stranger.Namespace, db.at())
		}
		db.IP(t, "neigh del "+stranger.addr.String()+" dev eth0")
		stranger.IP(t, "neigh del "+db.addr.String()+" dev eth0")
	})
	step("containers with generated MAC addresses reach only the host", func(t *testing.T) {
		generated := [2]byte{0x02, 0x42}
		a, b := n.plug(t, generated, pool.Addr(n.plan.Subnet.First()+200)), n.plug(t, generated, pool.Addr(n.plan.Subnet.First()+201))
		b.Serve(t, port, "b")
		reaches(t, n.Namespace, b.at(), "b")
		blocked(t, a.Namespace, b.at())
		blocked(t, a.Namespace, outside)
	})
	step("a container cannot use another's address", func(t *testing.T) {
		thief := n.plug(t, network.ContainerMAC, pool.Addr(2000))
		thief.IP(t, "addr flush dev eth0", "addr add "+web.addr.String()+"/16 dev eth0",
			fmt.Sprintf("neigh add %s lladdr %s dev eth0", db.addr, network.MAC(network.RouterMAC, n.holder.addr)))
		thief.Serve(t, port, "thief")
		web.IP(t, "link set eth0 arp off") // so that only the thief answers
		n.IP(t, "neigh flush dev "+bridge)
		blocked(t, n.Namespace, web.at())
		web.IP(t, "link set eth0 arp on")
		db.Run(t, "table ip test { chain in { type filter hook input priority 0; udp dport 9 counter; }; }\n", "nft", "-f", "-")
		for _, from := range []container{thief, web} {
			c, err := from.Dial("udp", netip.AddrPortFrom(db.addr, 9), patience)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte("x\n")); err != nil {
				t.Fatal(err)
			}
		}
		reaches(t, web.Namespace, db.at(), "db")
		if counted := db.Run(t, "", "nft", "list table ip test"); !strings.Contains(counted, "packets 1 ") {
			t.Errorf("db should have received only web's datagram:\n%s", counted)
		}
		thief.IP(t, "link del eth0")
		n.IP(t, "neigh flush dev "+bridge)
	})
	step("names depend on the client", func(t *testing.T) {
		for _, protocol := range []string{"udp", "tcp"} {
			for _, c := range []struct {
				from container
				name string
				want netip.Addr
			}{{web, "DB", serviceAt(1).Addr()}, {stranger, "db", serviceAt(4).Addr()}, {stranger, "web", netip.Addr{}}, {web, dockertest.OutsideName, dockertest.LANGateway}} {
				if got, err := c.from.Lookup(protocol, n.holder.addr, c.name); got != c.want {
					t.Errorf("%s over %s is %v for %s, want %v: %v", c.name, protocol, got, c.from.addr, c.want, err)
				}
			}
		}
		if _, err := n.Lookup("udp", n.holder.addr, "db"); err == nil || !strings.Contains(err.Error(), "REFUSED") {
			t.Errorf("the host's query: %v", err)
		}
	})
	step("a switch moves UDP flows and keeps TCP connections", func(t *testing.T) {
		_, tcp := open(t, web.Namespace, "tcp", serviceAt(1))
		_, udp := open(t, web.Namespace, "udp", serviceAt(1))
		n.plan.Workloads[0] = version(newDB)(web, db)
		apply(t, n)
		tcp("db")
		udp("new-db")
		reaches(t, web.Namespace, serviceAt(1), "new-db")
	})
	step("connections are spread over the backends", func(t *testing.T) {
		n.plan.Workloads[0] = version(db, newDB, newWeb)(web, db)
		apply(t, n)
		seen := map[string]bool{}
		for i := 0; i < 200 && len(seen) < 3; i++ {
			name, err := web.Call("tcp", serviceAt(1), patience)
			if seen[name] = true; err != nil {
				t.Fatal(err)
			}
		}
		if len(seen) != 3 {
			t.Errorf("only %v were reached", seen)
		}
	})
	step("removing a container resets the connections to it", func(t *testing.T) {
		c, _ := open(t, web.Namespace, "tcp", serviceAt(1))
		n.plan.Workloads = []network.Workload{project(nil, web)(web)}
		apply(t, n)
		if _, _, err := c.Call(8); !errors.Is(err, syscall.ECONNRESET) {
			t.Error(err)
		}
	})
	step("only internal containers have no route out", func(t *testing.T) {
		n.plan.Workloads[0].Internal = true
		apply(t, n)
		reaches(t, newWeb.Namespace, outside, "outside")
		blocked(t, web.Namespace, outside)
		if got, err := web.Lookup("udp", n.holder.addr, dockertest.OutsideName); err == nil {
			t.Errorf("an internal container resolved %v", got)
		}
		reaches(t, web.Namespace, serviceAt(1), "db")
		reaches(t, n.Namespace, web.at(), "web") // as the ingress does
	})
	step("a neighbor cannot route into the bridge", func(t *testing.T) {
		lan.IP(t, "route add "+pool.String()+" via "+n.Addr.String())
		n.nft(t, fmt.Sprintf("add rule ip engine published th dport 9 meta l4proto { tcp, udp } dnat to %s", db.at()))
		blocked(t, lan, db.at())
		blocked(t, lan, netip.AddrPortFrom(n.Addr, 9))
		if err := n.guard.stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		n.guard = nil
		blocked(t, lan, db.at())
		n.nft(t, "delete table ip "+bridge+"-1\ndelete table bridge "+bridge+"-1")
		reaches(t, lan, db.at(), "db") // the test would notice
	})
	step("the guard restores its rules and reports it", func(t *testing.T) {
		last := n.guard.await(t, "it reports the rules that were removed before it started", func(s network.Status) bool { return !s.Restored.IsZero() })
		for _, damage := range []string{"delete table bridge " + bridge + "-1", "flush chain ip " + bridge + "-1 forward"} {
			rules := func() []string { return slices.Sorted(strings.Lines(n.nft(t, "list ruleset"))) }
			before := rules()
			n.nft(t, damage)
			eventually(t, "the rules are back without a request", func() error {
				if now := rules(); !slices.Equal(now, before) {
					return fmt.Errorf("the rules are %q", now)
				}
				return nil
			})
			last = n.guard.await(t, "it reports the repair", func(s network.Status) bool { return s.Restored.After(last.Restored) })
		}
	})
	step("only the host reaches a published port", func(t *testing.T) {
		for _, protocol := range []fsm.PortProtocol{fsm.TCP, fsm.UDP} {
			n.plan.Ports = append(n.plan.Ports, network.Port{Port: 53, Target: port, Protocol: protocol, Backends: addrs(db)})
		}
		apply(t, n)
		published := netip.AddrPortFrom(n.holder.addr, 53)
		reaches(t, n.Namespace, published, "db")
		blocked(t, stranger.Namespace, published)
		_, udp := open(t, n.Namespace, "udp", published)
		n.plan.Ports[1].Backends = addrs(newDB)
		apply(t, n)
		udp("new-db")
	})
	step("300 projects fit in one transaction", func(t *testing.T) {
		for i := range fsm.Offset(300) {
			all := []container{{addr: pool.Addr(1100 + 3*i)}, {addr: pool.Addr(1101 + 3*i)}, {addr: pool.Addr(1102 + 3*i)}}
			services := []network.Service{service(10+3*i, "a", all[0]), service(11+3*i, "b", all[1]), service(12+3*i, "c", all[2])}
			n.plan.Workloads = append(n.plan.Workloads, project(services, all...)(all...))
		}
		apply(t, n)
		reaches(t, web.Namespace, serviceAt(1), "db")
	})
	step("forwarding continues without the router", func(t *testing.T) {
		_, tcp := open(t, web.Namespace, "tcp", serviceAt(1))
		_ = n.router.stop(syscall.SIGKILL)
		n.router = nil
		tcp("db")
		reaches(t, newWeb.Namespace, serviceAt(1), "new-db")
		apply(t, n)
		tcp("db")
	})
	step("uninstalling removes the rules, and the router exits with its interface", func(t *testing.T) {
		marker := filepath.Join(n.dir, "marker")
		if _, err := os.Stat(marker); err != nil {
			t.Error(err)
		}
		if err := n.guard.stop(syscall.SIGHUP); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(marker); err == nil || strings.Contains(n.nft(t, "list tables"), bridge) {
			t.Error("the marker or a table is left")
		}
		n.holder.IP(t, "link del eth0")
		if err := n.router.stop(); err == nil {
			t.Error("the router exited with code 0")
		}
	})
}

// wantTunnel is the environment variable that names the WireGuard implementation which the tests must use.
const wantTunnel = "KONTIKI_TEST_TUNNEL"

// Nodes 1 and 2 share an engine, and node 3 is on another host.
func TestRouterAcrossNodes(t *testing.T) {
	t.Parallel()
	if !dockertest.InNamespace(t) {
		return
	}
	a, b := newHost(t), newHost(t)
	nodes := []*node{a.newNode(t, 1), a.newNode(t, 2), b.newNode(t, 3)}
	peers(nodes...)
	var apps, strangers []container
	var services []network.Service
	for i, n := range nodes {
		apps, strangers = append(apps, n.run(t, fmt.Sprint("app", i))), append(strangers, n.run(t, "stranger"))
		services = append(services, service(fsm.Offset(1+i), "app", apps[i]))
	}
	for i, n := range nodes {
		n.plan.Workloads = []network.Workload{project(services, apps...)(apps[i]), project(nil, strangers...)(strangers[i])}
		for _, other := range nodes {
			n.plan.Workloads[0].Allowed = append(n.plan.Workloads[0].Allowed, other.holder.addr)
		}
		for j, app := range apps {
			n.plan.Ports = append(n.plan.Ports, network.Port{Port: 100 + j, Target: port, Protocol: fsm.TCP, Backends: addrs(app)})
		}
	}
	apply(t, nodes...)
	remote := serviceAt(3)

	t.Run("every container reaches every service of its project", func(t *testing.T) {
		for i, from := range apps {
			for j, to := range apps {
				c, _ := open(t, from.Namespace, "tcp", serviceAt(fsm.Offset(1+j)))
				if name, source, err := c.Call(50_000); name != fmt.Sprint("app", j) || i != j && source != from.addr.String() || err != nil {
					t.Errorf("app%d reached %q from %q, want app%d: %v", i, name, source, j, err)
				}
				c, _ = open(t, from.Namespace, "udp", serviceAt(fsm.Offset(1+j)))
				if _, _, err := c.Call(8000); err != nil {
					t.Errorf("a large datagram from app%d to app%d: %v", i, j, err)
				}
				if _, err := strangers[i].Call("tcp", to.at(), patience); !errors.Is(err, syscall.ECONNREFUSED) {
					t.Errorf("stranger %d to app%d: %v", i, j, err)
				}
				if name, err := nodes[i].Call("tcp", netip.AddrPortFrom(nodes[i].holder.addr, uint16(100+j)), patience); name != fmt.Sprint("app", j) {
					t.Errorf("the published port of app%d on node %d reached %q: %v", j, i, name, err)
				}
			}
		}
	})
	t.Run("the receiving node enforces its own plan", func(t *testing.T) {
		w := &nodes[0].plan.Workloads[1]
		w.Allowed = append(w.Allowed, addrs(apps[1:]...)...)
		apply(t, nodes[0])
		blocked(t, strangers[0].Namespace, apps[1].at())
		blocked(t, strangers[0].Namespace, apps[2].at())
	})
	tunnel := nodes[2].router.await(t, "it has a tunnel", func(s network.Status) bool { return s.Tunnel != "" }).Tunnel
	if want := os.Getenv(wantTunnel); want != "" && tunnel != want {
		t.Fatalf("the tunnel is %q, want %q", tunnel, want)
	}
	t.Run("a killed router cuts no connection", func(t *testing.T) {
		_, tcp := open(t, apps[0].Namespace, "tcp", remote)
		_ = nodes[2].router.stop(syscall.SIGKILL)
		if nodes[2].router = nil; tunnel == "kernel" { // which outlives the process
			tcp("app2")
		}
		apply(t, nodes[2])
		tcp("app2")
	})
	t.Run("replacing a router cuts no connection", func(t *testing.T) {
		_, tcp := open(t, apps[0].Namespace, "tcp", remote)
		n, old := nodes[0], nodes[0].router
		n.router = n.start(t, "router")
		n.router.await(t, "the new router runs beside the old one", func(s network.Status) bool { return s.Plan != "" })
		if err := old.stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if _, err := apps[0].Lookup("udp", n.holder.addr, "app"); err != nil {
			t.Error(err)
		}
		apply(t, n)
		tcp("app2")
	})
	withdraw := func(t *testing.T, replaced bool) {
		nodes[0].plan.Withdrawn = []network.Withdrawn{{Node: "n3", Address: apps[2].addr, Replaced: replaced}}
		apply(t, nodes[0])
		t.Cleanup(func() { nodes[0].plan.Withdrawn = nil })
	}
	t.Run("a withdrawn replica keeps its connections while its router responds", func(t *testing.T) {
		_, tcp := open(t, apps[0].Namespace, "tcp", remote)
		withdraw(t, false)
		tcp("app2")
	})
	t.Run("the idle connections of a replaced replica are reset", func(t *testing.T) {
		service, _ := open(t, apps[0].Namespace, "tcp", remote)
		direct, _ := open(t, apps[0].Namespace, "tcp", apps[2].at())
		published, _ := open(t, nodes[0].Namespace, "tcp", netip.AddrPortFrom(nodes[0].holder.addr, 102))
		incoming, _ := open(t, apps[2].Namespace, "tcp", serviceAt(1))
		_, other := open(t, apps[0].Namespace, "tcp", serviceAt(2))
		withdraw(t, true)
		awaitReset(t, service, direct, published)
		if _, _, err := incoming.Call(8); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the server kept the replica's connection: %v", err)
		}
		other("app1")
	})
	t.Run("a removed peer is cut off", func(t *testing.T) {
		idle, _ := open(t, apps[0].Namespace, "tcp", remote)
		peers(nodes[:2]...)
		apply(t, nodes[:2]...)
		awaitReset(t, idle)
		blocked(t, apps[2].Namespace, serviceAt(1))
		reaches(t, apps[1].Namespace, serviceAt(1), "app0")
	})
}

// awaitReset checks that the connections are reset although their clients send nothing.
func awaitReset(t *testing.T, conns ...dockertest.Conn) {
	t.Helper()
	for _, c := range conns {
		if err := errors.Join(c.Conn.(*net.TCPConn).SetKeepAlive(false), c.SetReadDeadline(time.Now().Add(patience))); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range conns {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the connection to %s was not reset: %v", c.RemoteAddr(), err)
		}
	}
}

func TestSystemBlockedTunnelIsReported(t *testing.T) {
	t.Parallel()
	if !dockertest.InNamespace(t) {
		return
	}
	a, b := newHost(t).newNode(t, 1), newHost(t).newNode(t, 2)
	peers(a, b)
	web, db := a.run(t, "web"), b.run(t, "db")
	shop := project([]network.Service{service(1, "db", db)}, web, db)
	a.plan.Workloads, b.plan.Workloads = []network.Workload{shop(web)}, []network.Workload{shop(db)}
	apply(t, a, b)
	_, tcp := open(t, web.Namespace, "tcp", serviceAt(1))
	b.nft(t, `table ip firewall { chain in { type filter hook prerouting priority -300; iifname "eth0" ip protocol udp drop; }; }`)
	a.router.await(t, "the peer is unreachable", func(s network.Status) bool { return slices.Equal(s.Unreachable, []string{"n2"}) })
	b.nft(t, "delete table ip firewall")
	a.router.await(t, "the peer is back", func(s network.Status) bool { return len(s.Unreachable) == 0 })
	tcp("db")

	idle, _ := open(t, web.Namespace, "tcp", serviceAt(1))
	b.IP(t, "link set eth0 down")
	a.plan.Withdrawn = []network.Withdrawn{{Node: "n2", Address: db.addr}}
	apply(t, a)
	awaitReset(t, idle)
}

// A node gives the upper half of its subnet to a new node, on its own engine or on another.
func TestRouterAfterASubnetIsSplit(t *testing.T) {
	t.Parallel()
	if !dockertest.InNamespace(t) {
		return
	}
	const lower, upper = 130, 131 // the halves of subnet 1
	a, b := newHost(t), newHost(t)
	nodes := []*node{a.newNode(t, 1), b.newNode(t, 2)}
	apps := []container{nodes[0].run(t, "app0"), nodes[1].run(t, "app1")}
	stranger := nodes[0].run(t, "stranger")
	connect := func() {
		peers(nodes...)
		for i, n := range nodes {
			n.plan.Workloads = []network.Workload{project(nil, apps...)(apps[i])}
		}
		nodes[0].plan.Workloads = append(nodes[0].plan.Workloads, project(nil, stranger)(stranger))
		apply(t, nodes...)
	}
	connect()
	reaches(t, apps[1].Namespace, apps[0].at(), "app0")
	kept, _ := open(t, apps[1].Namespace, "tcp", apps[0].at())

	nodes[0].plan.Subnet = lower
	nodes = append(nodes, a.newNode(t, upper))
	apps = append(apps, nodes[2].run(t, "app2"))
	connect()
	for _, from := range apps {
		for i, to := range apps {
			reaches(t, from.Namespace, to.at(), fmt.Sprint("app", i))
		}
		blocked(t, from.Namespace, stranger.at())
	}
	blocked(t, stranger.Namespace, apps[2].at())
	if _, _, err := kept.Call(10); err != nil {
		t.Errorf("the open connection: %v", err)
	}
}
