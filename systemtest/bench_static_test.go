//go:build bench

package systemtest

import (
	"fmt"
	"path/filepath"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
)

const (
	pageSize        = 10 << 10
	pageRounds      = 9   // per server, interleaved
	staticTarget    = 0.9 // of the rate at which net/http sends the page from memory
	handshakeTarget = 0.9 // relative to nginx's rate

	pageTakes      = "the kernel's calls, then the ten headers, for which net/http's map grows and is copied"
	handshakeTakes = "Go's X25519, a quarter of the work, and what net/http and crypto/tls set up for each connection"
)

func TestBenchStatic(t *testing.T) {
	c := startCluster(t, 1, options{})
	d := c.ends(t, c.upload(t, "site", siteWith(t, "v1", pageSize), api.Deploy{}), fsm.StatusActive)
	folder := c.nodes[0].data("static", "site", "releases", d.ID)
	bare, pid := bareProcess(t, benchPage+"="+filepath.Join(folder, "large.txt"))
	nginx, workers := startNginx(t, fmt.Sprintf("server { listen ADDRESS; root %s; }", folder))

	header(fmt.Sprintf("A page of %d KiB, %d connections by wrk, answers a second, load %s; target %.2fx of net/http from memory", pageSize>>10, ingressClients, load(), staticTarget),
		"", "kontiki", "net/http", "ratio", "nginx", "ratio", "CPU each", "net/http CPU", "nginx CPU")
	for _, what := range []struct {
		name   string
		ask    ask
		target float64
	}{
		{"as it is", ask{path: "/large.txt"}, staticTarget},
		{"with gzip", ask{path: "/large.txt", headers: []string{"Accept-Encoding: gzip"}}, 0}, // the bare server does not compress
	} {
		ours := &server{address: c.nodes[0].ingress, host: host("site"), pids: []int{c.nodes[0].cmd.Process.Pid}}
		plain, theirs := &server{address: bare, host: "x", pids: []int{pid}}, &server{address: nginx, host: "x", pids: workers}
		takeTurns(t, what.ask, pageRounds, ours, plain, theirs)
		row(what.name, perSecond(ours), perSecond(plain), shareOf(ours, plain), perSecond(theirs), shareOf(ours, theirs), ours.eachAnswer(), plain.eachAnswer(), theirs.eachAnswer())
		ours.atLeast(t, what.name, what.target, plain, pageTakes)
	}
}

func TestBenchHTTPS(t *testing.T) {
	secure := acmetest.Address(t)
	c := startCluster(t, 1, options{env: func(*node) []string { return []string{"KONTIKI_INGRESS_TLS_ADDR=" + secure} }})
	d := c.ends(t, c.upload(t, "site", siteWith(t, "v1", pageSize), api.Deploy{}), fsm.StatusActive)
	folder, name := c.nodes[0].data("static", "site", "releases", d.ID), host("site")
	pair := certificateFor(t, name)
	if _, err := c.client(t).SetCertificate(t.Context(), name, api.CertificateSet{Chain: pair.chain, Key: pair.key}); err != nil {
		t.Fatal(err)
	}
	bare, pid := bareProcess(t, benchPage+"="+filepath.Join(folder, "large.txt"), benchChain+"="+pair.chainFile, benchKey+"="+pair.keyFile)
	nginx, workers := startNginx(t, fmt.Sprintf("server { listen ADDRESS ssl; ssl_certificate %s; ssl_certificate_key %s; root %s; }", pair.chainFile, pair.keyFile, folder))

	header(fmt.Sprintf("The same over HTTPS, load %s; targets %.2fx of net/http for pages, %.2fx of nginx for handshakes", load(), staticTarget, handshakeTarget),
		"", "kontiki", "net/http", "ratio", "nginx", "ratio", "CPU each", "net/http CPU", "nginx CPU")
	for _, what := range []struct {
		name string
		ask  ask
	}{
		{"pages", ask{path: "/large.txt", secure: true}},
		{"handshakes", ask{path: "/index.html", secure: true, openssl: withoutSessions, headers: []string{"Connection: close"}}},
	} {
		ours := &server{address: secure, host: name, pids: []int{c.nodes[0].cmd.Process.Pid}}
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
