//go:build bench

package bench

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
	"kontiki/systemtest/harness"
)

const (
	pageSize        = 10 << 10
	pageTarget      = 0.8 // relative to nginx's rate
	staticTarget    = 0.9 // of the rate at which net/http sends the page from memory
	handshakeTarget = 0.9 // relative to nginx's rate

	pageTakes      = "the kernel's calls, then net/http's server and the response headers"
	handshakeTakes = "Go's X25519, a quarter of the work, and what net/http and crypto/tls set up for each connection"
)

// withDefaults configures nodes that have Docker and the default engine setting.
func withDefaults(nodes int) harness.Options {
	return harness.Options{Engines: make([]string, nodes), AutoEngine: true}
}

func TestBenchStatic(t *testing.T) {
	c := harness.StartCluster(t, 1, withDefaults(1))
	d := c.AwaitStatus(t, c.DeployUpload(t, "site", harness.SiteWith(t, "v1", pageSize), api.Deploy{}), fsm.StatusActive)
	folder := c.Nodes[0].Data("static", "site", "releases", d.ID)
	bare, pid := bareProcess(t, benchPage+"="+filepath.Join(folder, "large.txt"))
	nginx, workers := startNginx(t, fmt.Sprintf("server { listen ADDRESS; root %s; }", folder))
	caddy, caddyPIDs := startCaddy(t, "root * "+folder+"\nencode gzip\nfile_server")

	header(fmt.Sprintf("A page of %d KiB, %d connections by wrk, responses per second, load %s; targets %.2fx nginx, %.2fx net/http from memory", pageSize>>10, ingressClients, load(), pageTarget, staticTarget),
		"", "kontiki", "net/http", "ratio", "nginx", "ratio", "Caddy", "ratio", "CPU each", "net/http CPU", "nginx CPU", "Caddy CPU")
	for _, what := range []struct {
		name string
		ask  ask
	}{
		{"plain", ask{path: "/large.txt"}},
		{"with gzip", ask{path: "/large.txt", headers: []string{"Accept-Encoding: gzip"}}},
	} {
		ours := &server{address: c.Nodes[0].IngressAddr, host: harness.Host("site"), pids: []int{c.Nodes[0].Cmd.Process.Pid}}
		plain, theirs := &server{address: bare, host: "x", pids: []int{pid}}, &server{address: nginx, host: "x", pids: workers}
		third := &server{address: caddy, host: "x", pids: caddyPIDs}
		takeTurns(t, what.ask, webRounds, ours, plain, theirs, third)
		row(what.name, perSecond(ours), perSecond(plain), shareOf(ours, plain), perSecond(theirs), shareOf(ours, theirs), perSecond(third), shareOf(ours, third),
			ours.eachAnswer(), plain.eachAnswer(), theirs.eachAnswer(), third.eachAnswer())
		if what.ask.headers == nil { // the bare server does not compress
			ours.atLeast(t, "relative to net/http", staticTarget, plain, pageTakes)
			ours.atLeast(t, "relative to nginx", pageTarget, theirs, pageTakes)
		}
	}
}

func TestBenchHTTPS(t *testing.T) {
	secure := acmetest.Address(t)
	o := withDefaults(1)
	o.Env = func(*harness.Node) []string { return []string{"KONTIKI_INGRESS_TLS_ADDR=" + secure} }
	c := harness.StartCluster(t, 1, o)
	d := c.AwaitStatus(t, c.DeployUpload(t, "site", harness.SiteWith(t, "v1", pageSize), api.Deploy{}), fsm.StatusActive)
	folder, name := c.Nodes[0].Data("static", "site", "releases", d.ID), harness.Host("site")
	pair := certificateFor(t, name)
	if _, err := c.Client(t).SetCertificate(t.Context(), name, api.CertificateSet{Chain: pair.chain, Key: pair.key}); err != nil {
		t.Fatal(err)
	}
	bare, pid := bareProcess(t, benchPage+"="+filepath.Join(folder, "large.txt"), benchChain+"="+pair.chainFile, benchKey+"="+pair.keyFile)
	nginx, workers := startNginx(t, fmt.Sprintf("server { listen ADDRESS ssl http2; ssl_certificate %s; ssl_certificate_key %s; root %s; }", pair.chainFile, pair.keyFile, folder))

	defer saveProfile(t, c, c.Nodes[0], "https", 50*time.Second)()
	header(fmt.Sprintf("The same over HTTPS, load %s; targets %.2fx of net/http for pages, %.2fx of nginx for handshakes", load(), staticTarget, handshakeTarget),
		"", "kontiki", "net/http", "ratio", "nginx", "ratio", "CPU each", "net/http CPU", "nginx CPU")
	for _, what := range []struct {
		name string
		ask  ask
	}{
		{"pages", ask{path: "/large.txt", secure: true}},
		{"pages, HTTP/2", ask{path: "/large.txt", http2: true}},
		{"handshakes", ask{path: "/index.html", secure: true, openssl: withoutSessions, headers: []string{"Connection: close"}}},
	} {
		ours := &server{address: secure, host: name, pids: []int{c.Nodes[0].Cmd.Process.Pid}}
		plain, theirs := &server{address: bare, host: name, pids: []int{pid}}, &server{address: nginx, host: name, pids: workers}
		takeTurns(t, what.ask, webRounds, ours, plain, theirs)
		row(what.name, perSecond(ours), perSecond(plain), shareOf(ours, plain), perSecond(theirs), shareOf(ours, theirs), ours.eachAnswer(), plain.eachAnswer(), theirs.eachAnswer())
		if what.ask.headers == nil {
			ours.atLeast(t, what.name, staticTarget, plain, pageTakes)
		} else {
			ours.atLeast(t, what.name, handshakeTarget, theirs, handshakeTakes)
		}
	}
}
