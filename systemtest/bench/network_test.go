//go:build bench

package bench

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const sinkPort = 9000

// startNetworkBench runs web and db on the project network, and two projects on the shared bridge, on each of the nodes.
func startNetworkBench(t *testing.T, nodes int) *harness.LinkedCluster {
	c := &harness.LinkedCluster{}
	for range nodes {
		h := dockertest.NewHost(t)
		c.Hosts, c.Engines = append(c.Hosts, h), append(c.Engines, h.StartEngine(t, "").Host)
	}
	c.Cluster = harness.StartCluster(t, nodes, harness.Options{Hosts: c.Hosts, Engines: c.Engines, AutoEngine: true})
	c.App = harness.AppImage(t, "v1", c.Engines...)
	plain := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}
	for _, d := range []fsm.Deployment{c.Deploy(t, "web", fsm.Network{Links: []string{"db"}}), c.Deploy(t, "db", fsm.Network{Links: []string{"web"}}),
		c.DeployImage(t, "client", c.App, plain), c.DeployImage(t, "server", c.App, plain)} {
		c.AwaitStatus(t, d, fsm.StatusActive)
	}
	return c
}

// sink discards what it receives in a container, and returns its address.
func sink(t *testing.T, in *dockertest.Namespace) netip.AddrPort {
	var l net.Listener
	if err := in.Do(func() (err error) { l, err = net.Listen("tcp4", fmt.Sprint(":", sinkPort)); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		b := make([]byte, 1<<20)
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			for err == nil {
				_, err = conn.Read(b)
			}
			_ = conn.Close()
		}
	}()
	return netip.AddrPortFrom(addressOn(t, in, "eth0"), sinkPort)
}

func addressOn(t *testing.T, in *dockertest.Namespace, link string) netip.Addr {
	return netip.MustParsePrefix(strings.Fields(in.Run(t, "", "ip", "-brief", "-4", "addr", "show", link))[2]).Addr()
}

// networkPath is a source and the address of a sink.
type networkPath struct {
	from *dockertest.Namespace
	to   netip.AddrPort
}

// throughput sends on one connection for a second, and returns the megabytes per second that arrived.
func (p networkPath) throughput(t *testing.T) float64 {
	var conn dockertest.Conn
	harness.Await(t, "the sink accepts a connection", 10*time.Second, func() (err error) {
		conn, err = p.from.Dial("tcp", p.to, time.Second)
		return err
	})
	defer conn.Close()
	b, sent, began := make([]byte, 256<<10), 0, time.Now()
	for time.Since(began) < time.Second {
		n, err := conn.Write(b)
		if sent += n; err != nil {
			t.Fatal(err)
		}
	}
	if err := conn.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, conn); err != nil { // the sink closes the connection when it has read everything
		t.Fatal(err)
	}
	return float64(sent) / 1e6 / time.Since(began).Seconds()
}

// compareThroughput alternates between the paths, and checks the median of the rounds' ratios.
func compareThroughput(t *testing.T, title string, ours, baseline networkPath, target float64) {
	header(title, "MB/s", "baseline", "ratio")
	var ratios []float64
	for range 9 {
		a, b := ours.throughput(t), baseline.throughput(t)
		ratios = append(ratios, a/b)
		row(int(a), int(b), fmt.Sprintf("%.2f", a/b))
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	if row("median", "", fmt.Sprintf("%.2f", median)); median < target {
		t.Errorf("%s: the ratio is %.2f, the target is %.2f", title, median, target)
	}
}

func TestBenchNetworkOnOneNode(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := startNetworkBench(t, 1)
	web := c.Inside(t, 0, "web")
	sink(t, c.Inside(t, 0, "db"))
	compareThroughput(t, "To a service on the same node, against a plain bridge", networkPath{web, netip.AddrPortFrom(c.Resolve(t, web, "db").Addr(), sinkPort)},
		networkPath{c.Inside(t, 0, "client"), sink(t, c.Inside(t, 0, "server"))}, 0.85)

	// The program's code is not counted: the kernel can drop those pages, and site servers share them.
	header("Anonymous memory of the network containers", "container", "MB")
	total := 0.0
	for _, role := range []string{"holder", "router", "guard"} {
		process := strings.TrimSuffix(dockertest.NamespaceOf(t, c.Engines[0], c.Container(t, 0, "kontiki.role="+role).ID).Path, "ns/net")
		anonymous := statusMB(t, process, "RssAnon")
		total += anonymous
		row(role, fmt.Sprintf("%.1f", anonymous))
	}
	if total > 40 {
		t.Errorf("the network uses %.1f MB, the target is 40 MB", total)
	}
}

func TestBenchNetworkAcrossNodes(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := startNetworkBench(t, 2)
	dir := t.TempDir()
	pem := filepath.Join(dir, "proxy.pem")
	c.Hosts[0].Run(t, "", "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=proxy", "-keyout", pem+".key", "-out", pem)
	entry, relay := netip.AddrPortFrom(addressOn(t, c.Hosts[0], "docker0"), sinkPort), netip.AddrPortFrom(c.Hosts[1].Addr, sinkPort)
	for i, proxy := range []string{fmt.Sprintf("bind %s\n  server next %s ssl verify none", entry, relay),
		fmt.Sprintf("bind %s ssl crt %s\n  server next %s", relay, pem, sink(t, c.Inside(t, 1, "server")))} {
		config := filepath.Join(dir, fmt.Sprint(i, ".cfg"))
		if err := os.WriteFile(config, []byte("listen relay\n  mode tcp\n  timeout connect 10s\n  timeout client 10s\n  timeout server 10s\n  retries 100\n  "+proxy+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		line := append(c.Hosts[i].Enter(), cmp.Or(os.Getenv("KONTIKI_HAPROXY"), "haproxy"), "-db", "-f", config)
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	compareThroughput(t, "To a container on another node, against HAProxy with TLS", networkPath{c.Inside(t, 0, "web"), sink(t, c.Inside(t, 1, "db"))},
		networkPath{c.Inside(t, 0, "client"), entry}, 0.5)
}
