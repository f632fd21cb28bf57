package toolbox

import (
	"bufio"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/volume"
)

const (
	testIdle = 2 * time.Minute
	never    = 24 * time.Hour
)

// fakeEngine runs one helper in virtual time.
type fakeEngine struct {
	delays map[string]time.Duration // before the response, by the last element of the request's path
	helper func(conn net.Conn)      // nil if it neither reads nor writes, and exits after an hour
}

// halfCloser ignores CloseWrite, which net.Pipe lacks.
type halfCloser struct{ net.Conn }

func (halfCloser) CloseWrite() error { return nil }

func (e fakeEngine) open(t *testing.T) *Toolbox {
	api, err := client.NewClientWithOpts(client.WithHost("tcp://engine:1"), client.WithDialContext(func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go e.serve(t.Context(), far)
		return halfCloser{near}, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	return New(&daemon.Client{API: api, Limits: daemon.Limits{Call: 20 * time.Second, Idle: testIdle}}, Binary{})
}

func (e fakeEngine) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil || backoff.For(ctx, e.delays[path.Base(r.URL.Path)]) != nil {
		return
	}
	if path.Base(r.URL.Path) != "attach" {
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")
		return
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\n\r\n")
	if e.helper == nil {
		_ = backoff.For(ctx, time.Hour)
		return
	}
	e.helper(conn)
}

func TestStreamTimesOutOnlyIfTheEngineIsFrozen(t *testing.T) {
	type delays = map[string]time.Duration
	writing := func(conn net.Conn) {
		for range 10 {
			time.Sleep(testIdle)
			_, _ = stdcopy.NewStdWriter(conn, stdcopy.Stdout).Write([]byte("x"))
		}
	}
	reading := func(conn net.Conn) {
		for range 10 {
			time.Sleep(testIdle)
			_, _ = conn.Read(make([]byte, 1<<20))
		}
	}
	for name, c := range map[string]struct {
		engine fakeEngine
		input  int64
		frozen bool
	}{
		"frozen before the attach": {engine: fakeEngine{delays: delays{"attach": never, "json": never}}, frozen: true},
		"frozen before the wait":   {engine: fakeEngine{delays: delays{"wait": never, "json": never}}, frozen: true},
		"frozen during a read":     {engine: fakeEngine{delays: delays{"json": never}}, frozen: true},
		"frozen during a write":    {engine: fakeEngine{delays: delays{"json": never}}, input: 1, frozen: true},
		"silent helper":            {},
		"slow engine":              {engine: fakeEngine{delays: delays{"json": testIdle - time.Second}}},
		"only output moves":        {engine: fakeEngine{delays{"json": never}, writing}},
		"only input moves":         {engine: fakeEngine{delays{"json": never}, reading}, input: 10 * 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := c.engine.open(t).Stream(t.Context(), "helper", io.LimitReader(rand.Reader, c.input), new(strings.Builder))
				if !c.frozen && err != nil || c.frozen && (errs.CodeOf(err) != errs.DockerTimeout || time.Since(began) > 2*testIdle) {
					t.Errorf("returned after %s: %v", time.Since(began), err)
				}
			})
		})
	}
}

func TestStartAttachedTimesOutIfTheEngineIgnoresTheWaitRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tb, began := fakeEngine{delays: map[string]time.Duration{"wait": never}}.open(t), time.Now()
		at, err := tb.StartAttached(t.Context(), "run", false)
		defer at.Detach()
		if errs.CodeOf(err) != errs.DockerTimeout || time.Since(began) != tb.Limits.Call {
			t.Errorf("returned after %s: %v", time.Since(began), err)
		}
	})
}

func TestOnlyAFullDiskGetsTheDiskSpaceHint(t *testing.T) {
	for _, c := range []struct {
		code   int
		stderr string
		hint   bool
	}{
		{volume.ExitCode(disk.ErrReserve), disk.ErrReserve.Error(), true},
		{1, "write /volumes/new/data: no space left on device", true},
		{1, "write /volumes/new/data: disk quota exceeded", true},
		{1, "lchown /volumes/new/data: invalid argument", false},
		{volume.ExitCode(volume.ErrNotStaged), volume.ErrNotStaged.Error(), false},
	} {
		exited, out := make(chan Exit, 1), &copyOutput{}
		exited <- Exit{Code: int64(c.code)}
		out.stderr.WriteString(c.stderr)
		err := fakeEngine{}.open(t).awaitExit(t.Context(), exited, out)
		if err == nil || strings.Contains(errs.From(err).Hint, "disk space") != c.hint {
			t.Errorf("%s: got %v", c.stderr, err)
		}
	}
}
