package proxy

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
)

// respond reads a request from the upstream's connection, responds, and waits until the proxy has finished.
func (p *testProxy) respond(t *testing.T, client, upstream *peer, response, want string) {
	t.Helper()
	upstream.readRequest(t)
	upstream.send(response)
	if got := client.readResponses(http.MethodGet)[0]; got.Line+got.Body != want {
		t.Fatalf("got %+v, want %s", got, want)
	}
	<-p.results
}

// warm returns a proxy and the upstream's end of its idle connection.
func warm(t *testing.T, response string) (*testProxy, *peer) {
	p := startProxy(t, true, 0)
	client := p.request(t, plainGet)
	upstream := <-p.accepted
	p.respond(t, client, upstream, response, "200ok")
	return p, upstream
}

// awaitReadable waits until the proxy's idle connection has received data or EOF.
func (p *testProxy) awaitReadable(t *testing.T) {
	p.forwarder.idle.mu.Lock()
	defer p.forwarder.idle.mu.Unlock()
	for _, conns := range p.forwarder.idle.idle {
		_ = conns[0].SetReadDeadline(time.Time{})
		if err := conns[0].socket.Read(func(fd uintptr) bool {
			_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			return !errors.Is(err, syscall.EAGAIN)
		}); err != nil {
			t.Fatal(err)
		}
	}
}

const plainPost = "POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 2\r\n\r\nhi"

func TestConnectionsAreReused(t *testing.T) {
	p, upstream := warm(t, plainOK)
	p.respond(t, p.request(t, plainPost), upstream, chunked+"\r\n1\r\na\r\n0\r\n\r\n", "200a")
	p.respond(t, p.request(t, plainGet), upstream, plainOK, "200ok")
	p.forwarder.Close()
	if _, err := upstream.in.ReadByte(); err != io.EOF {
		t.Errorf("after Close, the upstream read %v", err)
	}
}

// If the proxy stalls after it sets the reminder, the read deadline expires before the idle check.
func TestConnectionIsReusedAfterAStall(t *testing.T) {
	p, upstream := warm(t, plainOK)
	p.forwarder.idle.mu.Lock()
	for _, conns := range p.forwarder.idle.idle {
		conns[0].reminder = time.Now().Add(time.Hour)
		_ = conns[0].SetReadDeadline(time.Unix(1, 0))
	}
	p.forwarder.idle.mu.Unlock()
	p.respond(t, p.request(t, plainGet), upstream, plainOK, "200ok")
}

// Reusing one of these connections would fail a request, or give it the response to another.
func TestUnusableConnectionsAreReplaced(t *testing.T) {
	const other = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret"
	for name, tt := range map[string]struct {
		response string
		idle     func(*peer)
	}{
		"Connection: close":       {response: strings.Replace(plainOK, "\r\n", "\r\nConnection: close\r\n", 1)},
		"data after the response": {response: plainOK + other},
		"data while idle":         {plainOK, func(p *peer) { p.send(other) }},
		"closed while idle":       {plainOK, func(p *peer) { _ = p.Close() }},
	} {
		t.Run(name, func(t *testing.T) {
			p, upstream := warm(t, tt.response)
			if tt.idle != nil {
				tt.idle(upstream)
				p.awaitReadable(t)
			}
			client := p.request(t, plainPost)
			p.respond(t, client, <-p.accepted, plainOK, "200ok")
		})
	}
}

func TestOnlySafeRequestsAreResent(t *testing.T) {
	p, upstream := warm(t, plainOK)
	client := p.request(t, plainGet)
	upstream.readRequest(t)
	_ = upstream.Close()
	upstream = <-p.accepted
	p.respond(t, client, upstream, plainOK, "200ok")

	p.request(t, plainPost)
	upstream.readRequest(t)
	_ = upstream.Close()
	select {
	case <-p.accepted:
		t.Error("a POST was sent twice")
	case err := <-p.results:
		if err == nil {
			t.Error("the POST did not fail")
		}
	}
}

func TestStreamsAreNotDelayed(t *testing.T) {
	for name, parts := range map[string][2]string{
		"chunked":      {chunked + "\r\n", "1\r\na\r\n2"},
		"known length": {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			p, upstream := warm(t, plainOK)
			client := p.request(t, plainGet)
			upstream.readRequest(t)
			upstream.send(parts[0])
			res, err := http.ReadResponse(client.in, nil)
			if err != nil {
				t.Fatal(err)
			}
			upstream.send(parts[1])
			got := make([]byte, 1)
			if _, err := io.ReadFull(res.Body, got); err != nil || got[0] != 'a' {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
}

func TestDisconnectCancelsTheUpstreamRequest(t *testing.T) {
	for name, sent := range map[string]string{"before the header": "", "in the body": chunked + "\r\n1\r\na\r\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, upstream := warm(t, plainOK)
			client := p.request(t, plainGet)
			upstream.readRequest(t)
			if upstream.send(sent); sent != "" {
				_, _ = client.in.ReadByte()
			}
			_ = client.Close()
			if _, err := upstream.in.ReadByte(); err == nil || <-p.results == nil || len(p.accepted) > 0 {
				t.Errorf("the request was not cancelled: the upstream read %v and has %d new connections", err, len(p.accepted))
			}
		})
	}
}

func TestResponseTimeout(t *testing.T) {
	for name, fast := range paths {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startProxy(t, fast, time.Millisecond)
			p.request(t, plainGet)
			if upstream := <-p.accepted; fast {
				upstream.send("HTTP/1.1 2") // an incomplete header does not stop the timeout
			}
			if err := <-p.results; !errors.Is(err, errResponseTimeout) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestUpgradeWithH2CApplication(t *testing.T) {
	app := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "websocket" {
			_, _ = io.WriteString(w, r.Proto)
			return
		}
		c, buffered, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		_, _ = io.WriteString(c, "HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(c, buffered)
	}))
	app.Config.Protocols = OnlyH2C()
	app.Config.Protocols.SetHTTP1(true)
	app.Start()
	defer app.Close()
	p, _ := newClient(t, &movable{cached: app.URL}, fsm.ProtocolH2C)
	d := &fsm.Deployment{ID: "D"}
	d.Spec.Edge.Protocol = fsm.ProtocolH2C
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.ServeApp(w, r, d); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	}))
	defer front.Close()
	upgrade := func(to string) *peer {
		c, err := net.Dial("tcp", front.Listener.Addr().String())
		client := newPeer(t, c, err)
		client.send("GET / HTTP/1.1\r\nHost: shop\r\nConnection: Upgrade\r\nUpgrade: " + to + "\r\n\r\n")
		return client
	}
	if got := upgrade("h2c").readResponses(http.MethodGet)[0]; got.Body != "HTTP/2.0" {
		t.Errorf("an offer of h2c: got %+v", got)
	}
	client := upgrade("websocket")
	defer client.Close()
	if res, err := http.ReadResponse(client.in, nil); err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %+v, %v", res, err)
	}
	client.send("ping\n")
	if got, err := client.in.ReadString('\n'); got != "ping\n" {
		t.Errorf("got %q, %v", got, err)
	}
}
