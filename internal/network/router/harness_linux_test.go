package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/network"
)

// TestMain runs a router or a guard instead of the tests if the arguments are: role, directory, socket, port.
func TestMain(m *testing.M) {
	programs := map[string]func(context.Context, Config) error{"router": RunRouter, "guard": RunGuard}
	if len(os.Args) != 5 || programs[os.Args[1]] == nil {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	uninstall := make(chan os.Signal, 1)
	signal.Notify(uninstall, syscall.SIGHUP)
	port, err := strconv.Atoi(os.Args[4])
	if err = errors.Join(err, unix.Mount("tmpfs", "/run", "tmpfs", 0, "")); err == nil {
		err = programs[os.Args[1]](ctx, Config{Dir: os.Args[2], Socket: os.Args[3], Port: port, Logger: slog.Default(), Uninstall: uninstall,
			Upstream: dockertest.LANGateway.String() + ":53", Marker: filepath.Join(os.Args[2], "marker")})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const (
	bridge = "kontiki-test"
	// patience is the timeout of calls that must succeed, and silence of those that must be dropped.
	patience, silence = 20 * time.Second, 300 * time.Millisecond
)

var pool, _ = fsm.ParsePool("10.210.0.0/16")

// host imitates what an engine does to a machine: a bridge, masquerading and published ports.
type host struct {
	*dockertest.Namespace
	ports int
}

func newHost(t *testing.T) *host {
	h := &host{Namespace: dockertest.NewHost(t)}
	h.IP(t, "link add "+bridge+" address 02:42:00:00:00:03 type bridge", "addr add "+pool.Gateway().String()+"/16 dev "+bridge, "link set "+bridge+" up")
	sysctl(t, h.Namespace, "ip_forward", "1")
	h.nft(t, `table ip engine {
		chain published { type nat hook prerouting priority -100; }
		chain out { type nat hook postrouting priority 100; ip saddr 10.210.0.0/16 oifname "eth0" masquerade; }
	}`)
	return h
}

func (h *host) nft(t *testing.T, script string) string {
	return h.Run(t, script+"\n", "nft", "-f", "-")
}

func sysctl(t *testing.T, n *dockertest.Namespace, name, value string) {
	t.Helper()
	if err := n.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0) }); err != nil {
		t.Fatal(err)
	}
}

// container is a namespace on a host's bridge.
type container struct {
	*dockertest.Namespace
	addr netip.Addr
}

func (h *host) plug(t *testing.T, kind [2]byte, addr netip.Addr) container {
	c := container{dockertest.NewNamespace(t), addr}
	sysctl(t, c.Namespace, "ip_forward", "0")
	sysctl(t, c.Namespace, "conf/all/send_redirects", "0")
	sysctl(t, c.Namespace, "conf/all/rp_filter", "0")
	h.ports++
	h.IP(t, fmt.Sprintf("link add veth%d type veth peer name eth0 address %s netns %s", h.ports, network.MAC(kind, addr), c.Path),
		fmt.Sprintf("link set veth%d master %s up", h.ports, bridge))
	c.IP(t, "addr add "+addr.String()+"/16 dev eth0", "link set eth0 up", "route add default via "+pool.Gateway().String())
	return c
}

// port is the port of every container's server.
const port = 5432

func (c container) at() netip.AddrPort { return netip.AddrPortFrom(c.addr, port) }

// node is a holder with its router and guard.
type node struct {
	*host
	plan          network.Plan
	holder        container
	dir, key      string
	router, guard *process
	started       []*process
	containers    int
}

func (h *host) newNode(t *testing.T, subnet fsm.Subnet) *node {
	n := &node{host: h, dir: t.TempDir(), plan: network.Plan{Pool: pool, Subnet: subnet, Bridge: bridge, MTU: 1200},
		holder: h.plug(t, network.RouterMAC, pool.Router(subnet))}
	// A running daemon would put its socket back while the directory is being removed.
	t.Cleanup(func() {
		for _, p := range n.started {
			_ = p.stop(syscall.SIGKILL) // the test may have stopped it
		}
	})
	var err error
	if n.key, err = network.EnsureKey(n.dir); err != nil {
		t.Fatal(err)
	}
	h.nft(t, fmt.Sprintf(`add rule ip engine published iifname "eth0" udp dport %d dnat to %s`, n.tunnelPort(), n.holder.addr))
	return n
}

func (n *node) tunnelPort() uint16 { return 7400 + uint16(n.plan.Subnet.Number()) }

// peers makes each node a peer of the others.
func peers(nodes ...*node) {
	for _, n := range nodes {
		n.plan.Peers = nil
		for _, other := range nodes {
			if other != n {
				n.plan.Peers = append(n.plan.Peers, network.Peer{Node: fmt.Sprint("n", other.plan.Subnet.Number()), Subnet: other.plan.Subnet, SameEngine: other.host == n.host,
					PublicKey: other.key, Endpoint: netip.AddrPortFrom(other.Addr, other.tunnelPort()).String()})
			}
		}
	}
}

// run starts a container whose server has the given name.
func (n *node) run(t *testing.T, name string) container {
	n.containers++
	c := n.plug(t, network.ContainerMAC, pool.Addr(n.plan.Subnet.First()+fsm.Offset(1+n.containers)))
	c.Serve(t, port, name)
	return c
}

// process is a router or a guard.
type process struct {
	*exec.Cmd
	dir, socket string
}

var processes int

func (n *node) start(t *testing.T, role string) *process {
	processes++
	p, in := &process{dir: n.dir, socket: fmt.Sprint(role, processes)}, n.Namespace
	if role == "router" {
		in = n.holder.Namespace
	}
	command := append(in.Enter(), os.Args[0], role, p.dir, p.socket, fmt.Sprint(n.tunnelPort()))
	p.Cmd = exec.Command(command[0], command[1:]...)
	p.Stderr, p.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	n.started = append(n.started, p)
	return p
}

// stop sends the signals and waits until the process has exited.
func (p *process) stop(signals ...os.Signal) error {
	for _, s := range signals {
		_ = p.Process.Signal(s) // it may have exited
	}
	return p.Wait()
}

// await returns the process's status once it is acceptable.
func (p *process) await(t *testing.T, what string, acceptable func(network.Status) bool) (status network.Status) {
	t.Helper()
	eventually(t, what, func() (err error) {
		if status, err = network.Sync(t.Context(), p.dir, p.socket); err == nil && !acceptable(status) {
			err = fmt.Errorf("status %+v", status)
		}
		return err
	})
	return status
}

// apply puts the nodes' plans into effect, and starts the programs that are not running.
func apply(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		digest, err := network.WritePlan(n.dir, &n.plan)
		if err != nil {
			t.Fatal(err)
		}
		if n.guard == nil {
			n.guard = n.start(t, "guard")
		}
		if n.router == nil {
			n.router = n.start(t, "router")
		}
		for _, p := range []*process{n.guard, n.router} {
			p.await(t, "the plan is applied", func(s network.Status) bool { return s.Plan == digest && s.Error+s.TunnelError == "" })
		}
	}
}

func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * patience); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

// reaches checks that TCP and UDP calls from a namespace get a response from the named server.
func reaches(t *testing.T, from *dockertest.Namespace, to netip.AddrPort, want string) {
	t.Helper()
	for _, protocol := range []string{"tcp", "udp"} {
		if got, err := from.Call(protocol, to, patience); got != want || err != nil {
			t.Errorf("%s to %s reached %q, want %q: %v", protocol, to, got, want, err)
		}
	}
}

func blocked(t *testing.T, from *dockertest.Namespace, to netip.AddrPort) {
	t.Helper()
	for _, protocol := range []string{"tcp", "udp"} {
		if got, err := from.Call(protocol, to, silence); err == nil {
			t.Errorf("%s to %s reached %q", protocol, to, got)
		}
	}
}

// open returns a connection that has made one call, and a function that checks the server of its next call.
func open(t *testing.T, from *dockertest.Namespace, protocol string, to netip.AddrPort) (dockertest.Conn, func(want string)) {
	t.Helper()
	c, err := from.Dial(protocol, to, patience)
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
		_, _, err = c.Call(8)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c, func(want string) {
		t.Helper()
		if got, _, err := c.Call(8); got != want || err != nil {
			t.Errorf("the open %s connection to %s reached %q, want %q: %v", protocol, to, got, want, err)
		}
	}
}

// project returns the workloads of containers that may reach each other, and see the same services.
func project(services []network.Service, all ...container) func(...container) network.Workload {
	return func(local ...container) network.Workload {
		return network.Workload{Addresses: addrs(local...), Allowed: addrs(all...), Services: services}
	}
}

func addrs(containers ...container) (out []netip.Addr) {
	for _, c := range containers {
		out = append(out, c.addr)
	}
	return out
}

// service returns the service with the nth address of the pool.
func service(n fsm.Offset, name string, backends ...container) network.Service {
	return network.Service{Names: []string{name}, Address: serviceAt(n).Addr(), Backends: addrs(backends...)}
}

func serviceAt(n fsm.Offset) netip.AddrPort { return netip.AddrPortFrom(pool.Addr(0xc000+n), port) }
