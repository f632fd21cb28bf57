package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// paths names the two implementations. The general one is httputil.ReverseProxy.
var paths = map[string]bool{"fast": true, "general": false}

// testProxy is a Forwarder between a real server and an upstream that the test controls byte by byte.
type testProxy struct {
	addr      string
	forwarder *Forwarder
	accepted  chan *peer // connections to the upstream
	results   chan error // of Forward
	general   chan struct{}
}

// peer is one end of a connection.
type peer struct {
	*net.TCPConn
	in *bufio.Reader
}

func newPeer(t testing.TB, c net.Conn, err error) *peer {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &peer{c.(*net.TCPConn), bufio.NewReader(c)}
}

func (p *peer) send(text string) { _, _ = io.WriteString(p, text) } // a failure shows in what the other end receives

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func startProxy(t testing.TB, fast bool, timeout time.Duration) *testProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &testProxy{forwarder: NewForwarder(slog.New(slog.DiscardHandler)), accepted: make(chan *peer, 8), results: make(chan error, 8), general: make(chan struct{}, 8)}
	transport := newHTTP1Transport()
	var mu sync.Mutex
	var upstreams []net.Conn
	dial := func(context.Context) (net.Conn, error) {
		mu.Lock()
		defer mu.Unlock()
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return nil, err
		}
		other, err := l.Accept()
		if err == nil {
			upstreams = append(upstreams, other)
			p.accepted <- &peer{other.(*net.TCPConn), bufio.NewReader(other)}
		}
		return c, err
	}
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		up := &Upstream{Host: r.Host, Timeout: timeout, Dial: dial, Header: []Field{{"X-Set", "ours"}, {Name: "X-Removed"}},
			Accept: func(*http.Response) error { return nil },
			Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
				p.general <- struct{}{}
				return transport.RoundTrip(r)
			})}
		up.URL.Scheme, up.URL.Host = "http", l.Addr().String()
		if fast {
			up.Pool.Addr = up.URL.Host
		}
		err := http.ErrAbortHandler
		defer func() { p.results <- err }()
		if err = p.forwarder.Forward(w, r, up); err != nil {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	front.Config.ErrorLog = log.New(io.Discard, "", 0)
	front.Start()
	p.addr = front.Listener.Addr().String()
	t.Cleanup(func() {
		_ = l.Close()
		mu.Lock()
		for _, c := range upstreams {
			_ = c.Close()
		}
		mu.Unlock()
		front.Close()
		p.forwarder.Close()
		transport.CloseIdleConnections()
	})
	return p
}

// request sends a request on a new connection.
func (p *testProxy) request(t testing.TB, text string) *peer {
	c, err := net.Dial("tcp", p.addr)
	client := newPeer(t, c, err)
	client.send(text)
	return client
}

// message is a parsed request or response, without what depends on the time.
type message struct {
	Line            string
	Header, Trailer http.Header
	Body            string
}

func (p *peer) readRequest(t testing.TB) message {
	t.Helper()
	r, err := http.ReadRequest(p.in)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return message{fmt.Sprint(r.Method, " ", r.RequestURI, " ", r.Proto, " ", r.Host, r.TransferEncoding), r.Header, r.Trailer, string(body)}
}

// readResponses returns the informational responses and the final one. An aborted response is "aborted", regardless of
// how much of it was flushed.
func (p *peer) readResponses(method string) (all []message) {
	for {
		res, err := http.ReadResponse(p.in, &http.Request{Method: method})
		var body []byte
		if err == nil {
			body, err = io.ReadAll(res.Body)
		}
		if err != nil {
			return append(all, message{Line: "aborted"})
		}
		res.Header.Del("Date")
		if method != http.MethodHead { // either framing is correct for a complete body
			res.Header.Del("Content-Length")
		}
		if all = append(all, message{res.Status[:3], res.Header, res.Trailer, string(body)}); res.StatusCode >= http.StatusOK {
			return all
		}
	}
}

const (
	plainGet = "GET / HTTP/1.1\r\nHost: shop\r\n\r\n"
	plainOK  = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
	chunked  = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n"
)

// outcome records one request as observed by the client and the upstream server.
type outcome struct {
	Request   message
	Responses []message
}

// compare sends the request and the response through both paths, and reports whether the fast one was used.
func compare(t *testing.T, request, response string) (got outcome, usedFast bool) {
	t.Helper()
	run := func(fast bool) (outcome, bool) {
		p := startProxy(t, fast, 0)
		client := p.request(t, request)
		upstream := <-p.accepted
		received := upstream.readRequest(t)
		upstream.send(response)
		_ = upstream.CloseWrite()
		method, _, _ := strings.Cut(request, " ")
		return outcome{received, client.readResponses(method)}, len(p.general) == 0
	}
	want, _ := run(false)
	got, usedFast = run(true)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ReverseProxy (-) and the fast path (+) differ:\n%s", diff)
	}
	return got, usedFast
}

func TestFastPathSendsTheSameRequests(t *testing.T) {
	const host = " HTTP/1.1\r\nHost: shop:8080\r\n"
	for name, tt := range map[string]struct {
		request string
		fast    bool
	}{
		"escapes":           {"GET //a%2Fb/../%7e/é?x=1;y=%zz&&" + host + "\r\n", true},
		"empty query":       {"GET /?" + host + "\r\n", true},
		"absolute form":     {"GET http://other/a?b" + host + "\r\n", true},
		"HTTP/1.0":          {"GET / HTTP/1.0\r\nHost: shop\r\nConnection: keep-alive\r\n\r\n", true},
		"repeated headers":  {"GET /" + host + "Cookie: a=1\r\nCookie: b=2\r\nX-Empty:\r\nX-Folded: a\r\n b\r\nUser-Agent: curl\r\n\r\n", true},
		"empty user agent":  {"GET /" + host + "User-Agent:\r\n\r\n", true},
		"hop-by-hop":        {"GET /" + host + "Connection: close\r\nKeep-Alive: 1\r\nProxy-Authorization: x\r\nTE: gzip, trailers\r\n\r\n", true},
		"replaced headers":  {"GET /" + host + "X-Set: theirs\r\nX-Removed: 1\r\nForwarded: for=x\r\nX-Forwarded-For: 10.0.0.1\r\n\r\n", true},
		"empty POST":        {"POST /" + host + "\r\n", true},
		"empty DELETE":      {"DELETE /" + host + "Content-Length: 0\r\n\r\n", true},
		"small body":        {"PUT /" + host + "Content-Length: 5\r\nContent-Length: 5\r\n\r\nhello", true},
		"request in a body": {"GET /" + host + fmt.Sprint("Content-Length: ", len(plainGet), "\r\n\r\n", plainGet), true},
		"large body":        {"POST /" + host + fmt.Sprint("Content-Length: ", bufferSize-9, "\r\n\r\n", strings.Repeat("x", bufferSize-9)), false},
		"large header":      {"GET /" + host + "X-Large: " + strings.Repeat("x", bufferSize) + "\r\n\r\n", false},
		"both framings":     {"POST /" + host + "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n", false},
		"named hop-by-hop":  {"GET /" + host + "Connection: X-Secret, X-Real-Ip\r\nX-Secret: 1\r\nX-Real-Ip: 10.0.0.1\r\n\r\n", false},
		"upgrade":           {"GET /" + host + "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			if got, fast := compare(t, tt.request, plainOK); fast != tt.fast || got.Responses[0].Body != "ok" {
				t.Errorf("fast path used: %t, responses: %+v", fast, got.Responses)
			}
		})
	}
}

// responses maps a name to an upstream's response, and to the final status and body that the client must receive.
var responses = map[string][2]string{
	"no type":             {"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>", "200<html>"},
	"headers":             {"HTTP/1.1 404 x\r\nSet-Cookie: a\r\nSet-Cookie: b\r\nContent-Type: a/b\r\nConnection: X-Hop\r\nX-Hop: 1\r\nKeep-Alive: 5\r\nContent-Length: 0\r\n\r\n", "404"},
	"until EOF":           {"HTTP/1.0 200 OK\r\n\r\nall", "200all"},
	"bare line feeds":     {"HTTP/1.1 200\nContent-Length: 1\n\nx", "200x"},
	"no content":          {"HTTP/1.1 204 No Content\r\nContent-Length: 3\r\n\r\nabc", "204"},
	"not modified":        {"HTTP/1.1 304 Not Modified\r\nEtag: \"a\"\r\nTransfer-Encoding: chunked\r\n\r\n", "304"},
	"chunks":              {chunked + "\r\n1;ext=1\r\na\r\n2\r\nbc\r\n0\r\n\r\n", "200abc"},
	"trailers":            {chunked + "Trailer: X-Sum\r\n\r\n1\r\na\r\n0\r\nX-Sum: 1\r\n\r\n", "200a"},
	"unannounced trailer": {chunked + "\r\n0\r\nGrpc-Status: 3\r\n\r\n", "200"},
	"early hints":         {"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n" + plainOK, "200ok"},
	"extra response":      {plainOK + "HTTP/1.1 500 x\r\n\r\n", "200ok"},
	"both framings":       {chunked + "Content-Length: 1\r\n\r\n2\r\nab\r\n0\r\n\r\n", "200ab"},
	"nothing":             {"", "502"},
	"not HTTP":            {"SSH-2.0-OpenSSH\r\n", "502"},
	"status below 100":    {"HTTP/1.1 099 x\r\n\r\n", "502"},
	"truncated header":    {"HTTP/1.1 200 OK\r\nContent-Le", "502"},
	"conflicting lengths": {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", "502"},
	"signed length":       {"HTTP/1.1 200 OK\r\nContent-Length: +2\r\n\r\nab", "502"},
	"unknown encoding":    {"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "502"},
	"control character":   {"HTTP/1.1 200 OK\r\nX-A: a\rb\r\nContent-Length: 0\r\n\r\n", "502"},
	"unrequested upgrade": {"HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", "502"},
	"truncated body":      {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc", "aborted"},
	"missing last chunk":  {chunked + "\r\n1\r\na\r\n", "aborted"},
	"bad chunk size":      {chunked + "\r\n1\r\na\r\n0x2\r\nbc\r\n0\r\n\r\n", "aborted"},
	"overlong chunk":      {chunked + "\r\n1\r\nabc\r\n0\r\n\r\n", "aborted"},
}

func TestFastPathReturnsTheSameResponses(t *testing.T) {
	for name, tt := range responses {
		t.Run(name, func(t *testing.T) {
			got, fast := compare(t, plainGet, tt[0])
			last := got.Responses[len(got.Responses)-1]
			if !fast || last.Line+last.Body != tt[1] {
				t.Errorf("fast path used: %t, got %+v, want %s", fast, last, tt[1])
			}
			if kind := last.Header["Content-Type"]; kind != nil && !strings.Contains(tt[0], "Content-Type") {
				t.Errorf("the upstream sent no Content-Type, but the client received %q", kind)
			}
		})
	}
	t.Run("HEAD", func(t *testing.T) {
		if got, _ := compare(t, "HEAD / HTTP/1.1\r\nHost: shop\r\n\r\n", plainOK); got.Responses[0].Header.Get("Content-Length") != "2" {
			t.Errorf("got %+v", got.Responses)
		}
	})
}

func FuzzResponse(f *testing.F) {
	for _, name := range []string{"headers", "trailers", "early hints", "bad chunk size"} {
		f.Add(responses[name][0])
	}
	f.Fuzz(func(t *testing.T, response string) {
		if len(response) > 8<<10 || strings.Contains(response, " 101") { // ReverseProxy switches to an unnamed protocol
			return
		}
		compare(t, plainGet, response)
	})
}
