package exec

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/exec/stream"
)

// session is a session with a container on this node.
type session struct {
	*Service
	Request
	conn     *stream.Conn
	stdin    chan []byte          // closed at the end of the input
	control  chan api.ExecMessage // start, resize and signal messages
	wg       sync.WaitGroup
	snapshot uint64 // the number of the snapshot to inspect
	// cleanup, if set, releases what the session has opened. It runs after the client has been sent the result.
	cleanup func() error
}

// run serves a session until the client has closed its connection and the command has ended.
func (s *Service) run(ctx context.Context, conn *stream.Conn, r Request) {
	x := &session{Service: s, Request: r, conn: conn, stdin: make(chan []byte, api.ExecWindow), control: make(chan api.ExecMessage, 16)}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	x.wg.Go(func() { // receive cannot detect a broken connection while it waits for the command to read its input
		conn.KeepAlive()
		cancel(errs.New(errs.Unavailable, "the client has disconnected"))
	})
	x.wg.Go(func() {
		defer conn.Close()
		x.receive(ctx, cancel)
	})
	code, err := x.serve(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	result := api.ExecMessage{Type: api.ExecExit, Code: code}
	if failed, ok := errors.AsType[engine.StartError](err); ok {
		result.Code = failed.Code
	}
	if err != nil {
		result.Error = errs.From(err)
	}
	x.wg.Go(func() { _ = conn.Send(result) }) // send in the background and ignore errors: the client may be gone or not reading
	if x.cleanup != nil {
		if err := x.cleanup(); err != nil {
			s.cfg.Logger.Warn("failed to clean up after an exec session", "project", r.Workload.Project, "deployment", r.Workload.ID, "kind", r.Kind, "error", err)
		}
	}
	x.wg.Wait()
}

// receive dispatches the client's messages until its connection is closed. Once ctx is done, it discards them.
func (x *session) receive(ctx context.Context, cancel context.CancelCauseFunc) {
	for open := true; ; {
		f, err := x.conn.Read()
		switch {
		case errs.CodeOf(err) == errs.Invalid:
			cancel(err)
		case err != nil:
			cancel(errs.New(errs.Unavailable, "the client has disconnected: %w", err))
			return
		case f.Message != nil && f.Message.Type != api.ExecHeartbeat:
			select {
			case x.control <- *f.Message:
			case <-ctx.Done():
			}
		case f.Message != nil || f.Stream != api.ExecStdin || !open:
		case len(f.Data) == 0:
			open = false
			close(x.stdin)
		default:
			select {
			case x.stdin <- bytes.Clone(f.Data):
			case <-ctx.Done():
			}
		}
	}
}

// input reads the client's stdin stream, and acknowledges the messages that it has consumed.
type input struct {
	*session
	ctx      context.Context
	rest     []byte
	consumed int
}

// Read implements io.Reader.
func (in *input) Read(b []byte) (int, error) {
	if len(in.rest) == 0 {
		select {
		case in.rest = <-in.stdin:
		case <-in.ctx.Done():
		}
		if err := in.ctx.Err(); err != nil {
			return 0, err
		}
		if in.rest == nil {
			return 0, io.EOF
		}
		if in.consumed++; in.consumed == api.ExecWindow/4 {
			_ = in.conn.Send(api.ExecMessage{Type: api.ExecAck, Count: in.consumed}) // receive reports a broken connection
			in.consumed = 0
		}
	}
	n := copy(b, in.rest)
	in.rest = in.rest[n:]
	return n, nil
}

// feed copies the client's input to w in the background, calls end if it was complete, and closes the returned channel afterwards.
func (x *session) feed(ctx context.Context, w io.Writer, end func() error) <-chan struct{} {
	done := make(chan struct{})
	x.wg.Go(func() {
		defer close(done)
		// Ignore a failed copy, because a command may exit without reading its input.
		if _, err := io.Copy(w, &input{session: x, ctx: ctx}); err == nil {
			_ = end()
		}
	})
	return done
}

func (x *session) started() error { return x.conn.Send(api.ExecMessage{Type: api.ExecStarted}) }

// serve waits for the client's start message and runs the session.
func (x *session) serve(ctx context.Context) (code int, err error) {
	var start api.ExecMessage
	select {
	case start = <-x.control:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	switch {
	case start.Type != api.ExecStart:
		return 0, errs.New(errs.Invalid, "the first message must have the type %q", api.ExecStart)
	case x.cfg.Engine == nil:
		return 0, errs.New(errs.NoEngine, "node %s has no Docker engine", x.cfg.Node)
	case x.Kind == Exec || x.Kind == Run || x.Kind == DatabaseInspect:
		x.snapshot = start.Database.Snapshot
		return x.command(ctx, start.Command)
	case x.Kind.OfDatabase():
		return x.database(ctx, start)
	case x.Kind == PortForward:
		return 0, x.forward(ctx)
	case !path.IsAbs(start.Path) || strings.ContainsRune(start.Path, 0):
		return 0, errs.New(errs.Invalid, "the path in the container must be absolute").WithField("path")
	case x.Kind == Upload:
		return 0, x.upload(ctx, start.Path)
	case x.Kind == Download:
		return 0, x.download(ctx, start.Path)
	}
	return 0, errs.New(errs.Invalid, "unknown exec session type: %q", x.Kind)
}

// checkCommand validates a command. Its errors never quote a value, which may be secret.
func checkCommand(kind Kind, c api.ExecCommand) error {
	switch {
	case len(c.Args) > 0 && c.Args[0] == "" && c.Entrypoint == "":
		return errs.New(errs.Invalid, "the command is empty").WithField("args")
	case c.Entrypoint != "" && kind != Run:
		return errs.New(errs.Invalid, "an entrypoint can be set only when running a new container").WithField("entrypoint")
	case c.WorkingDir != "" && !path.IsAbs(c.WorkingDir):
		return errs.New(errs.Invalid, "the working directory must be an absolute path").WithField("working_dir")
	case slices.ContainsFunc(c.Env, func(pair string) bool { return strings.IndexByte(pair, '=') < 1 }):
		return errs.New(errs.Invalid, "each variable must have the form NAME=value").WithField("env")
	case strings.ContainsRune(strings.Join(slices.Concat(c.Args, c.Env, []string{c.Entrypoint, c.User, c.WorkingDir}), ""), 0):
		return errs.New(errs.Invalid, "the command contains a NUL character")
	}
	return nil
}

func (x *session) startProcess(ctx context.Context, c api.ExecCommand) (engine.Process, error) {
	if err := checkCommand(x.Kind, c); err != nil {
		return nil, err
	}
	if x.Kind == DatabaseInspect {
		return x.cfg.Inspect(ctx, x.Workload, x.snapshot, c)
	}
	if x.Kind != Run {
		return x.cfg.Engine.StartExec(ctx, x.Workload, c)
	}
	if err := checkSecondServer(x.cfg.State(), x.Workload, x.Node, c); err != nil {
		return nil, err
	}
	env, err := x.cfg.PrepareRun(ctx, x.Workload)
	if err != nil {
		return nil, err
	}
	return x.cfg.Engine.StartRun(ctx, x.Workload, env, c)
}

// inputEnded is the type of a message that a session queues for itself, behind the client's control messages.
const inputEnded = "input_ended"

func (x *session) command(ctx context.Context, c api.ExecCommand) (int, error) {
	p, err := x.startProcess(ctx, c)
	if err != nil {
		return 0, err
	}
	x.cleanup = p.Close
	resize := func(size api.TerminalSize) {
		if c.TTY && size.Columns > 0 && size.Rows > 0 {
			_ = p.Resize(ctx, size) // fails if the command has exited
		}
	}
	resize(c.Size)
	if err := x.started(); err != nil {
		return 0, err
	}
	if c.Stdin {
		// The input ends only after the earlier signals. Ctrl-C also ends a pipeline's producer, whose partial output must not look complete.
		x.feed(ctx, p, func() error {
			select {
			case x.control <- api.ExecMessage{Type: inputEnded}:
			case <-ctx.Done():
			}
			return nil
		})
	}
	waiting, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	x.wg.Go(func() {
		for {
			select {
			case m := <-x.control:
				if m.Type == api.ExecResize {
					resize(m.Size)
				} else if m.Type == api.ExecSignal {
					if err := signal(ctx, p, m.Signal); err != nil {
						fail(err)
					}
				} else if m.Type == inputEnded && waiting.Err() == nil {
					x.wg.Go(func() { _ = p.CloseWrite() }) // a terminal's may block; it fails if the command has exited
				}
			case <-ctx.Done():
				return
			}
		}
	})
	code, err := p.Wait(waiting, x.conn.Writer(api.ExecStdout), x.conn.Writer(api.ExecStderr))
	if err != nil && waiting.Err() != nil {
		err = context.Cause(waiting)
	}
	return code, err
}

func signal(ctx context.Context, p engine.Process, name string) error {
	if !slices.Contains(api.ExecSignals, name) {
		return errs.New(errs.Invalid, "unknown signal %q", errs.Clip(name)).WithField("signal").WithHint("use one of: %s", strings.Join(api.ExecSignals, ", "))
	}
	return p.Signal(ctx, name)
}

// forward relays a TCP connection until both directions have ended.
func (x *session) forward(ctx context.Context) error {
	conn, err := x.cfg.Engine.DialPort(ctx, x.Workload, x.Port)
	if err != nil {
		return err
	}
	closeConn := sync.OnceValue(conn.Close)
	x.cleanup = closeConn
	defer context.AfterFunc(ctx, func() { _ = closeConn() })()
	if err := x.started(); err != nil {
		return err
	}
	sent := x.feed(ctx, conn, conn.CloseWrite)
	if _, err := io.Copy(x.conn.Writer(api.ExecStdout), conn); err != nil {
		return errs.New(errs.Unavailable, "the connection to port %d was lost: %w", x.Port, err)
	}
	if err := x.conn.SendData(api.ExecStdout, nil); err != nil {
		return err
	}
	<-sent
	return ctx.Err()
}
