//go:build bench

package bench

import (
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	docker "github.com/docker/docker/client"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const (
	proxyTarget      = 0.7              // relative to the rate of an nginx proxy
	caddyTarget      = 1.5              // relative to the rate of a Caddy proxy
	relayTarget      = time.Millisecond // added latency compared with the node that has the release
	relayShareTarget = 0.5              // relative to the rate of the node that has the replica

	proxyTakes = "the kernel's calls, then net/http's server and its header parser"
	relayTakes = "two nodes handle each request, with TLS between them"
)

// deployKilobyte deploys one replica of an application that responds with 1 KiB.
func deployKilobyte(t *testing.T, c *harness.Cluster) fsm.Instance {
	t.Helper()
	name := "kontiki-systemtest/app-" + strings.ToLower(rand.Text()[:8]) + ":1k"
	dockertest.Load(t, "", dockertest.Image{Tag: name, Env: []string{"VERSION=" + strings.Repeat("x", 1<<10)}, Ports: []string{"8080/tcp"},
		Labels: map[string]string{"of": name}})
	return c.AwaitStatus(t, c.DeployImage(t, "app", name, api.Spec{Port: new(8080), Health: harness.QuickHealthCheck()}), fsm.StatusActive).Instances[0]
}

// containerAddress returns the application's address on the container's own network.
func containerAddress(t *testing.T, app fsm.Instance) string {
	t.Helper()
	engine, err := docker.NewClientWithOpts(docker.FromEnv, docker.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	found, err := engine.ContainerInspect(t.Context(), app.Container)
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(found.NetworkSettings.Networks["bridge"].IPAddress, "8080")
}

func ingressOf(n *harness.Node, project string, others ...*harness.Node) *server {
	s := &server{address: n.IngressAddr, host: harness.Host(project)}
	for _, m := range append(others, n) {
		s.pids = append(s.pids, m.Cmd.Process.Pid)
	}
	return s
}

func TestBenchContainerAgainstNginx(t *testing.T) {
	c := harness.StartCluster(t, 1, withDefaults(1))
	upstream := containerAddress(t, deployKilobyte(t, c))
	nginx, workers := startNginx(t, fmt.Sprintf(`upstream app { server %s; keepalive 64; keepalive_requests 1000000; }
	server { listen ADDRESS; location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
		proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme; } }`, upstream))
	caddy, caddyPIDs := startCaddy(t, "reverse_proxy "+upstream+" {\ntransport http {\nkeepalive_idle_conns_per_host 64\ncompression off\n}\n}")
	header(fmt.Sprintf("1 KiB from a container, %d connections by wrk, load %s; targets %.2fx nginx and %.2fx Caddy, both connected to the container's address", ingressClients, load(), proxyTarget, caddyTarget),
		"kontiki", "nginx", "ratio", "Caddy", "ratio", "CPU each", "nginx CPU", "Caddy CPU")
	defer saveProfile(t, c, c.Nodes[0], "container", 20*time.Second)()
	ours, theirs, third := ingressOf(c.Nodes[0], "app"), &server{address: nginx, host: "x", pids: workers}, &server{address: caddy, host: "x", pids: caddyPIDs}
	takeTurns(t, ask{path: "/"}, webRounds, ours, theirs, third)
	row(perSecond(ours), perSecond(theirs), shareOf(ours, theirs), perSecond(third), shareOf(ours, third), ours.eachAnswer(), theirs.eachAnswer(), third.eachAnswer())
	ours.atLeast(t, "relative to nginx", proxyTarget, theirs, proxyTakes)
	ours.atLeast(t, "relative to Caddy", caddyTarget, third, proxyTakes)
}

func TestBenchRelay(t *testing.T) {
	c := harness.StartCluster(t, 2, withDefaults(2))
	one := fsm.Replicas(1)
	site := c.AwaitStatus(t, c.DeployUpload(t, "site", harness.SiteWith(t, "v1", pageSize), api.Deploy{Spec: api.Spec{Replicas: &one}}), fsm.StatusActive).Instances[0]
	app := deployKilobyte(t, c)
	for _, n := range c.Nodes {
		defer saveProfile(t, c, n, "relay-"+n.Name, 40*time.Second)()
	}
	header(fmt.Sprintf("From the node that has the replica and through the other one, load %s; targets %s more for one connection, %.2fx the rate for %d", load(), relayTarget, relayShareTarget, ingressClients),
		"", "connections", "local/s", "relayed/s", "ratio", "local p50", "relayed p50", "local CPU", "relayed CPU")
	for _, what := range []struct {
		project, node string
		ask           ask
	}{
		{"site", site.Node, ask{path: "/large.txt", clients: 1}},
		{"site", site.Node, ask{path: "/large.txt", clients: ingressClients}},
		{"app", app.Node, ask{path: "/", clients: ingressClients}},
	} {
		has, relays := c.Nodes[0], c.Nodes[1]
		if what.node != has.Name {
			has, relays = relays, has
		}
		near, far := ingressOf(has, what.project), ingressOf(relays, what.project, has)
		takeTurns(t, what.ask, webRounds, near, far)
		row(what.project, what.ask.clients, perSecond(near), perSecond(far), shareOf(far, near), near.p50(), far.p50(), near.eachAnswer(), far.eachAnswer())
		if what.ask.clients == 1 {
			atMost(t, "the latency that a relay adds", far.p50()-near.p50(), relayTarget)
		} else {
			far.atLeast(t, "relayed "+what.project, relayShareTarget, near, relayTakes)
		}
	}
}
