package listen

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func (p *pipes) dialContext(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p.conns <- server
	return client, nil
}

func serveOnPipes(t *testing.T, h http.HandlerFunc) (*Server, *pipes) {
	l := &pipes{conns: make(chan net.Conn), done: make(chan struct{})}
	s := NewServer(&http.Server{Handler: h, Protocols: new(http.Protocols)})
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	go func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Serve returned %v", err)
		}
	}()
	return s, l
}

func TestShutdownServesAcceptedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := serveOnPipes(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) })
		late, _ := l.dialContext(t.Context(), "", "")
		unused, _ := l.dialContext(t.Context(), "", "")
		defer late.Close()
		stopped, began := make(chan error), time.Now()
		go func() { stopped <- s.Shutdown(t.Context()) }()
		synctest.Wait()
		io.WriteString(late, "POST / HTTP/1.1\r\nHost: x\r\n\r\n")
		if res, err := http.ReadResponse(bufio.NewReader(late), nil); err != nil || res.StatusCode != http.StatusCreated {
			t.Errorf("the request after Shutdown got %v: %v", res, err)
		}
		if err := <-stopped; err != nil || time.Since(began) > 2*firstRequestGrace {
			t.Errorf("Shutdown returned %v after %s", err, time.Since(began))
		}
		if _, err := unused.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the unused connection is open: %v", err)
		}
	})
}

func TestShutdownFinishesSlowFirstRequests(t *testing.T) {
	for _, h2c := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, l := serveOnPipes(t, func(http.ResponseWriter, *http.Request) { time.Sleep(3 * firstRequestGrace) })
			transport := &http.Transport{DialContext: l.dialContext, Protocols: new(http.Protocols)}
			transport.Protocols.SetUnencryptedHTTP2(h2c)
			transport.Protocols.SetHTTP1(!h2c)
			defer transport.CloseIdleConnections()
			done := make(chan error)
			go func() {
				res, err := (&http.Client{Transport: transport}).Post("http://x/", "", nil)
				if err == nil {
					err = res.Body.Close()
				}
				done <- err
			}()
			synctest.Wait()
			if err := errors.Join(s.Shutdown(t.Context()), <-done); err != nil {
				t.Errorf("h2c %t: %v", h2c, err)
			}
		})
	}
}
