package halfopen

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// refusing starts a server that responds at once, without reading the request body, and closes the connection.
func refusing(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if _, err := http.ReadRequest(bufio.NewReaderSize(c, 16)); err == nil {
				_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 5\r\n\r\nlarge")
			}
			_ = c.Close()
		}
	}()
	return "http://" + l.Addr().String()
}

func TestEarlyResponseIsRead(t *testing.T) {
	address := refusing(t)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return Conn(c), nil
	}}}
	for n := range 100 {
		req, err := http.NewRequestWithContext(Request(t.Context()), http.MethodPost, address, io.LimitReader(zeros{}, 4<<20))
		if err != nil {
			t.Fatal(err)
		}
		res, err := client.Do(req)
		if err != nil {
			t.Fatalf("upload %d: %v", n, err)
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusRequestEntityTooLarge || err != nil || string(body) != "large" {
			t.Fatalf("upload %d: %s %q %v", n, res.Status, body, err)
		}
	}
}

// An upgraded connection does not wait for a response after the peer has closed it.
func TestClosedUpgradedConnectionDoesNotBlock(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 1))
			_ = c.Close()
		}
	}()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := Conn(raw)
	defer func() { _ = c.Close() }()
	if _, err := c.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Fatal("it reads on")
	}
	for n := 0; ; n++ { // the first write succeeds and triggers a reset
		if _, err := c.Write([]byte("x")); err != nil {
			break
		}
		if n > 100_000 {
			t.Fatal("writes go nowhere for ever")
		}
	}
	if half, is := Conn(raw).(interface{ CloseWrite() error }); !is {
		t.Errorf("%T cannot end what is sent", half)
	}
}

func TestFirstWriteErrorIsReturned(t *testing.T) {
	here, there := net.Pipe()
	_ = there.Close()
	if _, err := Conn(here).Write([]byte("x")); err == nil || strings.Contains(err.Error(), "deaf") {
		t.Errorf("it gives %v", err)
	}
}
