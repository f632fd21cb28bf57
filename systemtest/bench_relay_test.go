//go:build bench

package systemtest

import (
	"fmt"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

const (
	proxyTarget = 1.0              // relative to the rate of an nginx proxy
	relayTarget = time.Millisecond // added latency compared with the node that has the release

	proxyTakes = "httputil.ReverseProxy and http.Transport, which copy the headers twice and hand each request through three goroutines"
)

func TestBenchContainerAgainstNginx(t *testing.T) {
	c := startCluster(t, 1, options{engines: []string{""}})
	app := c.ends(t, c.image(t, "app", appImage(t, "v1"), api.Spec{Port: ptr(8080), Health: quick()}), fsm.StatusActive)
	endpoint := app.Instances[0].Endpoint
	nginx, workers := startNginx(t, fmt.Sprintf(`upstream app { server %s; keepalive 64; }
	server { listen ADDRESS; location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
		proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme; } }`, endpoint[len("http://"):]))
	header(fmt.Sprintf("A container's answer, %d connections by wrk, load %s; target %.2fx of nginx as proxy, which keeps its connections", ingressClients, load(), proxyTarget),
		"kontiki", "nginx", "ratio", "CPU each", "nginx CPU")
	ours := &server{address: c.nodes[0].ingress, host: host("app"), pids: []int{c.nodes[0].cmd.Process.Pid}}
	theirs := &server{address: nginx, host: "x", pids: workers}
	takeTurns(t, ask{path: "/"}, webRounds, ours, theirs)
	row(perSecond(ours), perSecond(theirs), shareOf(ours, theirs), ours.eachAnswer(), theirs.eachAnswer())
	ours.atLeast(t, "a container's answer", proxyTarget, theirs, proxyTakes)
}

func TestBenchRelay(t *testing.T) {
	c := startCluster(t, 2, options{})
	one := fsm.Replicas(1)
	d := c.ends(t, c.upload(t, "site", siteWith(t, "v1", pageSize), api.Deploy{Spec: api.Spec{Replicas: &one}}), fsm.StatusActive)
	has, relays := c.nodes[0], c.nodes[1]
	if d.Instances[0].Node != has.name {
		has, relays = relays, has
	}
	header(fmt.Sprintf("A page of %d KiB from the node that has it and through the other one, p50, load %s; target for one connection: %s more", pageSize>>10, load(), relayTarget),
		"connections", "directly", "relayed", "more")
	for _, clients := range []int{1, ingressClients} {
		near, far := &server{address: has.ingress, host: host("site")}, &server{address: relays.ingress, host: host("site")}
		takeTurns(t, ask{path: "/large.txt", clients: clients}, webRounds, near, far)
		more := far.p50() - near.p50()
		row(clients, near.p50(), far.p50(), more)
		if clients == 1 {
			atMost(t, "what a relay takes", more, relayTarget)
		}
	}
}
