package ingress

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

const passthroughHost = "shop.example.org"

// passthroughNode returns a node whose project vault has a passthrough route, and its HTTPS address. The service terminates
// TLS, sends its project's name and echoes. The project shop has no passthrough route.
func passthroughNode(t *testing.T, spec fsm.Spec) (*world, *node, string) {
	t.Helper()
	w := newWorld(t, "n1")
	w.apply(fsm.ClusterLevel{Level: fsm.Level8})
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:1", IngressAddr: "n1:2", Engine: fsm.EngineDocker})
	n := w.nodes("n1")["n1"]
	n.site.add(w.deploy("shop", fsm.PhaseActive, "n1"))
	if w.fsm.State().HasPassthrough() {
		t.Error("the cluster has a passthrough route before one is deployed")
	}
	n.site.add(fsm.ChildID(w.fsm.DeployPassthrough(t, "vault", "n1", spec, passthroughHost), "proxy"))
	service := func(ctx context.Context, project, _ string, client *ClientConn) error {
		defer context.AfterFunc(ctx, func() { _ = client.Close() })()
		c := tls.Server(client, &tls.Config{Certificates: []tls.Certificate{certificate}})
		if _, err := io.WriteString(c, project); err != nil {
			return err
		}
		_, err := io.Copy(c, c)
		return errors.Join(err, client.CloseWrite())
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.cfg.Trusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	s := &http.Server{Handler: n.Handler(), ConnContext: ConnContext, ReadHeaderTimeout: time.Hour, ErrorLog: log.New(io.Discard, "", 0)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(n.TLSListener(Listener(l, n.cfg.Trusted), &tls.Config{Certificates: []tls.Certificate{certificate}}, service))
	}()
	t.Cleanup(func() { _ = s.Close(); <-done })
	return w, n, l.Addr().String()
}

// dialService opens a TLS connection to the passthrough host, and checks that its service responds.
func dialService(t *testing.T, addr string, before func(net.Conn) error) (*tls.Conn, error) {
	t.Helper()
	raw, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = raw.Close() })
	if err := errors.Join(raw.SetDeadline(time.Now().Add(time.Minute)), before(raw)); err != nil {
		t.Fatal(err)
	}
	c, got := tls.Client(raw, clientTLS("Shop.example.org")), make([]byte, len("vault ping"))
	if _, err = io.WriteString(c, " ping"); err == nil {
		_, err = io.ReadFull(c, got)
	}
	if err == nil && string(got) != "vault ping" {
		t.Fatalf("received %q", got)
	}
	return c, err
}

func noProxyHeader(net.Conn) error { return nil }

func TestPassthroughForwardsOnlyItsHost(t *testing.T) {
	_, n, addr := passthroughNode(t, fsm.DefaultSpec())
	slow, err := net.Dial("tcp", addr) // stalls in its first record, and must not delay the others
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	if _, err := slow.Write([]byte{22, 3, 1}); err != nil {
		t.Fatal(err)
	}
	for _, before := range []func(net.Conn) error{noProxyHeader, through(1), through(2)} {
		if _, err := dialService(t, addr, before); err != nil {
			t.Error(err)
		}
	}
	other := browser(t, addr, nil, through(2))
	if res := browse(t, other, "https://"+shop+"/"); res.StatusCode != http.StatusOK || n.site.last().Header.Get("X-Real-Ip") != "203.0.113.9" {
		t.Errorf("another host returned %s for %v", res.Status, n.site.last().Header)
	}
	other = browser(t, addr, nil)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+shop+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = passthroughHost
	res, err := other.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusMisdirectedRequest {
		t.Errorf("a request on another host's connection returned %s", res.Status)
	}
}

func TestMaintenanceClosesPassthroughConnections(t *testing.T) {
	w, _, addr := passthroughNode(t, fsm.DefaultSpec())
	open, err := dialService(t, addr, noProxyHeader)
	if err != nil {
		t.Fatal(err)
	}
	w.apply(fsm.ProjectMaintenance{Project: "vault", Maintenance: &fsm.Maintenance{Pass: make([]byte, 32)}})
	_, established := open.Read(make([]byte, 1))
	_, fresh := dialService(t, addr, noProxyHeader)
	for _, err := range []error{established, fresh} {
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection is still open: %v", err)
		}
	}
	w.apply(fsm.ProjectMaintenance{Project: "vault"})
	if _, err := dialService(t, addr, noProxyHeader); err != nil {
		t.Errorf("after the maintenance: %v", err)
	}
}

func TestPlainHTTPOfAPassthroughHost(t *testing.T) {
	for mode, want := range map[fsm.HTTPSMode]string{"": "200 200", fsm.HTTPSOnly: "308 200"} {
		spec := fsm.DefaultSpec()
		spec.Edge.HTTPS = mode
		w, n, _ := passthroughNode(t, spec)
		if mode != fsm.HTTPSOnly {
			w.certify(time.Hour, passthroughHost) // causes no redirect
		}
		plain, _ := n.listen(t)
		c := browser(t, plain, nil)
		got := fmt.Sprint(browse(t, c, "http://"+passthroughHost+"/").StatusCode, browse(t, c, "http://"+passthroughHost+challengePath+"token").StatusCode)
		if got != want {
			t.Errorf("https %q: a page and a challenge returned %s, want %s", mode, got, want)
		}
	}
}

func TestInheritedAccessRulesStopPassthrough(t *testing.T) {
	w, _, addr := passthroughNode(t, fsm.DefaultSpec())
	d := w.fsm.State().ActiveOf(w.fsm.State().Project("vault"))
	restricted := d.Spec
	restricted.Edge.Access.Networks = []string{"192.0.2.0/24"}
	service := fsmtest.PassthroughService(passthroughHost)
	service.Passthrough = fsm.Passthrough{}
	w.fsm.DeployServices(t, "vault", "n1", restricted, service)
	if w.fsm.State().HasPassthrough() {
		t.Error("a replaced deployment counts as a passthrough route")
	}
	id := fsm.NewID()
	w.fsm.Must(t, fsm.DeploymentRollback{ID: id, Project: "vault", Target: d.ID, Automatic: true}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	if w.fsm.State().PassthroughOwner(passthroughHost) == nil {
		t.Fatal("the rollback did not restore the route")
	}
	if _, err := dialService(t, addr, noProxyHeader); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection is open: %v", err)
	}
}
