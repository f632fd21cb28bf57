package exec_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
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

// openSession starts a session on an in-memory connection. ended receives the result of Service.Open.
func openSession(t *testing.T, e engine.Exec, kind exec.Kind, start api.ExecMessage) (conn *stream.Conn, ended chan error) {
	service := exec.New(exec.Config{Node: "n1", Engine: e, SpoolDir: t.TempDir(), State: fsm.New().State,
		PrepareRun: func(context.Context, *fsm.Deployment) (map[string]string, error) { return nil, nil }})
	t.Cleanup(service.Close)
	ended, l := make(chan error, 1), make(pipeListener)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ended <- service.Open(t.Context(), exec.Request{Kind: kind, Workload: &fsm.Deployment{}, Node: "n1"},
			func() (*stream.Conn, error) { return stream.Accept(w, r) })
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	near, far := net.Pipe()
	l <- far
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return near, nil }}
	conn, err := stream.Dial(t.Context(), &http.Client{Transport: transport}, "http://n1.invalid")
	if err == nil {
		err = conn.Send(start)
	}
	if err == nil {
		_, err = conn.Read()
	}
	if err != nil {
		t.Fatal(err)
	}
	return conn, ended
}

func TestASessionEndsWhenAClientWithUnreadInputDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, ended := openSession(t, idleEngine{}, exec.Run, api.ExecMessage{Type: api.ExecStart})
		for range api.ExecWindow + 1 {
			if err := conn.SendData(api.ExecStdin, []byte("input")); err != nil {
				t.Fatal(err)
			}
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

// extractingEngine records the archive that it extracts, which takes a minute.
type extractingEngine struct {
	engine.Exec
	extracted *bytes.Buffer
}

func (extractingEngine) StatPath(_ context.Context, _ *fsm.Deployment, path string) (engine.PathInfo, error) {
	return engine.PathInfo{Path: path, Exists: true}, nil
}

func (e extractingEngine) ExtractArchive(ctx context.Context, _ *fsm.Deployment, _ string, archive io.Reader) error {
	if _, err := io.CopyN(e.extracted, archive, 600); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Minute):
	}
	_, err := e.extracted.ReadFrom(archive)
	return err
}

func TestAnInterruptedUploadIsExtractedCompletelyOrNotAtAll(t *testing.T) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := w.WriteHeader(&tar.Header{Name: "app.db", Size: 4096})
	if err == nil {
		_, err = w.Write(make([]byte, 4096))
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	for sent, want := range map[int]int{2048: 0, archive.Len(): archive.Len()} {
		synctest.Test(t, func(t *testing.T) {
			e := extractingEngine{extracted: &bytes.Buffer{}}
			conn, ended := openSession(t, e, exec.Upload, api.ExecMessage{Type: api.ExecStart, Path: "/data/app.db"})
			if err := conn.SendData(api.ExecStdin, archive.Bytes()[:sent]); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			conn.Close()
			if err := <-ended; err != nil || e.extracted.Len() != want {
				t.Errorf("the client disconnected after %d bytes, and the engine extracted %d, want %d: %v", sent, e.extracted.Len(), want, err)
			}
		})
	}
}

// readingEngine returns an archive for every path.
type readingEngine struct {
	engine.Exec
	archive io.Reader
}

func (e readingEngine) ReadPath(context.Context, *fsm.Deployment, string) (io.ReadCloser, error) {
	return io.NopCloser(e.archive), nil
}

func TestASlowDownloadDoesNotBlockTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		archive := bytes.NewReader(make([]byte, 4<<20))
		conn, ended := openSession(t, readingEngine{archive: archive}, exec.Download, api.ExecMessage{Type: api.ExecStart, Path: "/data"})
		if synctest.Wait(); archive.Len() > 0 {
			t.Errorf("%d bytes wait for the client", archive.Len())
		}
		conn.Close()
		<-ended
	})
}

// dumpingEngine runs commands that write output until that fails.
type dumpingEngine struct {
	engine.Exec
	engine.Process
	closed chan struct{}
}

func (e dumpingEngine) StartExec(context.Context, *fsm.Deployment, api.ExecCommand) (engine.Process, error) {
	return e, nil
}

func (e dumpingEngine) Close() error { close(e.closed); return nil }

func (dumpingEngine) Wait(_ context.Context, stdout, _ io.Writer) (_ int, err error) {
	for err == nil {
		_, err = stdout.Write(make([]byte, 4096))
	}
	return 0, err
}

func TestADumpThatIsNotReadReleasesItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, began := dumpingEngine{closed: make(chan struct{})}, time.Now()
		conn, ended := openSession(t, e, exec.DatabaseDump, api.ExecMessage{Type: api.ExecStart})
		go conn.KeepAlive()
		if <-e.closed; time.Since(began) != 10*time.Minute {
			t.Errorf("the dump ended after %s", time.Since(began))
		}
		for {
			f, err := conn.Read()
			if err != nil {
				t.Fatal(err)
			}
			if m := f.Message; m != nil && m.Type == api.ExecExit {
				if m.Error == nil || m.Error.Code != errs.Timeout {
					t.Errorf("the result is %+v", m)
				}
				break
			}
		}
		conn.Close()
		<-ended
	})
}
