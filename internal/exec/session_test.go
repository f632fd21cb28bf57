package exec_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/exec"
	"kontiki/internal/exec/stream"
)

// idleEngine runs commands that never read their input and never exit.
type idleEngine struct{ engine.Exec }

func (idleEngine) StartRun(context.Context, *fsm.Deployment, map[string]string, api.ExecCommand) (engine.Process, error) {
	return idleProcess{}, nil
}

type idleProcess struct{ engine.Process }

func (idleProcess) Close() error { return nil }

func (idleProcess) Wait(ctx context.Context, _, _ io.Writer) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{} }
func (l pipeListener) Close() error   { close(l); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func TestASessionEndsWhenAClientWithUnreadInputDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := exec.New(exec.Config{Node: "n1", Engine: idleEngine{}})
		defer service.Close()
		ended, l := make(chan error, 1), make(pipeListener)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ended <- service.Open(t.Context(), exec.Request{Kind: exec.Run, Workload: &fsm.Deployment{}, Node: "n1"},
				func() (*stream.Conn, error) { return stream.Accept(w, r) })
		})}
		go func() { _ = server.Serve(l) }()
		defer server.Close()
		near, far := net.Pipe()
		l <- far
		transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return near, nil }}
		conn, err := stream.Dial(t.Context(), &http.Client{Transport: transport}, "http://n1.invalid")
		if err == nil {
			err = conn.Send(api.ExecMessage{Type: api.ExecStart})
		}
		if err == nil {
			_, err = conn.Read()
		}
		for i := 0; err == nil && i <= api.ExecWindow; i++ {
			err = conn.SendData(api.ExecStdin, []byte("input"))
		}
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		select {
		case err := <-ended:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Hour):
			t.Error("the command is still running")
		}
	})
}
