package cluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"kontiki/pki"
)

// servedPort returns the port of a client n1, and of a node n2 that serves HTTP with h.
func servedPort(t *testing.T, h http.HandlerFunc) (n1, n2 *Port, server *httptest.Server) {
	t.Helper()
	ca, err := pki.NewCA("c1")
	if err != nil {
		t.Fatal(err)
	}
	var ports [2]*Port
	for i, id := range []string{"n1", "n2"} {
		bundle, err := ca.Issue(id, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ports[i], err = NewPort(PortConfig{Bind: "127.0.0.1:0", Bundle: bundle}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := ports[i].Close(); err != nil {
				t.Error(err)
			}
		})
	}
	server = &httptest.Server{Listener: ports[1].HTTP(), Config: &http.Server{Handler: h}}
	server.Start()
	t.Cleanup(server.Close)
	return ports[0], ports[1], server
}

// An application's basic authentication header is forwarded between nodes, even if the username equals a node's ID.
func TestAUsersLoginReachesTheNodeOfThatName(t *testing.T) {
	var got string
	n1, n2, _ := servedPort(t, func(_ http.ResponseWriter, r *http.Request) { got = r.Header.Get("Authorization") })
	for login, want := range map[[2]string]string{{"n2", "secret"}: "Basic bjI6c2VjcmV0", {"alice", ""}: "Basic YWxpY2U6", {}: ""} {
		req, err := http.NewRequestWithContext(soon(t), http.MethodGet, PeerURL("n2", n2.Addr(), "/"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if login[0] != "" {
			req.SetBasicAuth(login[0], login[1])
		}
		resp, err := n1.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if err := resp.Body.Close(); err != nil || got != want {
			t.Errorf("login %v arrives as %q, %v", login, got, err)
		}
	}
}

// A node that has stopped serving HTTP rejects connections before a request is sent, so that the sender knows that it
// can retry on another node.
func TestPortWithoutHTTPFailsBeforeSending(t *testing.T) {
	n1, n2, server := servedPort(t, func(http.ResponseWriter, *http.Request) {})
	server.Close()
	resp, err := n1.Client().Post(PeerURL("n2", n2.Addr(), "/"), "", nil)
	if err == nil {
		t.Fatalf("answered %s, %v", resp.Status, resp.Body.Close())
	}
	var dial *net.OpError
	if !errors.As(err, &dial) || dial.Op != "dial" {
		t.Errorf("that is no error of dialling: %v", err)
	}
	if conn, err := n1.Raft().Dial(serverAddress("n2", n2.Addr()), patience); err != nil {
		t.Errorf("Raft still speaks: %v", err)
	} else if err := conn.Close(); err != nil {
		t.Error(err)
	}
}

func TestDialPeerLimitsConcurrentHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		release, failed := make(chan struct{}), make(chan error)
		p := newPeerClient(func(context.Context, string, string) (net.Conn, error) {
			dials.Add(1)
			<-release
			return nil, net.ErrClosed
		})
		dial := func(id string) {
			_, err := p.DialPeer(t.Context(), &url.URL{User: url.User(id), Host: id + ":1"})
			failed <- err
		}
		for range maxDials + 1 {
			go dial("n2")
		}
		synctest.Wait()
		go dial("n3")
		if op, ok := errors.AsType[*net.OpError](<-failed); !ok || op.Op != "dial" {
			t.Errorf("a call that waited too long returned %v, want a dial error", op)
		}
		if got := dials.Load(); got != maxDials+1 {
			t.Errorf("%d dials, want %d to n2 and 1 to n3", got, maxDials)
		}
		close(release)
		for range maxDials + 1 {
			<-failed
		}
	})
}
