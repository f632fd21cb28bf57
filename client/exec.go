package client

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/exec/stream"
)

// Streams connects a command to the caller. Every field is optional.
//
// Stdin is read in the background. A read that is in progress when the command exits is not interrupted.
type Streams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Resize         <-chan api.TerminalSize
	Signals        <-chan string // names from api.ExecSignals
	Started        func()        // called once the command has started, before any input is read
}

// Exec runs a command in a running container and returns its exit code. Cancelling ctx ends the command. If the command
// cannot be started, Exec returns an error and the code 126 or 127. Connecting is retried, but a command never is.
func (c *Client) Exec(ctx context.Context, t api.ExecTarget, cmd api.ExecCommand, s Streams) (int, error) {
	cmd.Stdin = s.Stdin != nil
	return c.session(ctx, "exec", t, url.Values{}, api.ExecMessage{Command: cmd}, s)
}

// Run is like Exec in a new container with the service's image, variables, volumes and network. The container is removed
// afterwards.
func (c *Client) Run(ctx context.Context, t api.ExecTarget, cmd api.ExecCommand, s Streams) (int, error) {
	cmd.Stdin = s.Stdin != nil
	return c.session(ctx, "run", t, url.Values{}, api.ExecMessage{Command: cmd}, s)
}

// PortForward relays conn to a TCP port of a container, until both directions have ended. If conn has a CloseWrite
// method, it is called when the container has finished sending. The caller closes conn.
func (c *Client) PortForward(ctx context.Context, t api.ExecTarget, port int, conn io.ReadWriter) error {
	_, err := c.session(ctx, "port-forward", t, url.Values{"port": {strconv.Itoa(port)}}, api.ExecMessage{}, Streams{Stdin: conn, Stdout: conn})
	return err
}

// CheckPortForward returns the error that PortForward would return for the token or the target. It does not connect to
// the port.
func (c *Client) CheckPortForward(ctx context.Context, t api.ExecTarget, port int) error {
	conn, err := c.openSession(ctx, "port-forward", t, url.Values{"port": {strconv.Itoa(port)}})
	if err == nil {
		conn.Close()
	}
	return err
}

// CopyTo copies a file or directory to an absolute path in a container. If path is an existing directory, the copy is
// placed inside it; otherwise the copy is created at path.
//
// The first entry of the tar archive must be the file or directory to copy, and every other entry must come after its
// parent directory. If the first entry is named ".", only the directory's contents are copied.
func (c *Client) CopyTo(ctx context.Context, t api.ExecTarget, path string, archive io.Reader) error {
	_, err := c.session(ctx, "upload", t, url.Values{}, api.ExecMessage{Path: path}, Streams{Stdin: archive})
	return err
}

// CopyFrom writes the file or directory at an absolute path in a container as a tar archive. The archive is controlled
// by the container, and must be treated as untrusted.
func (c *Client) CopyFrom(ctx context.Context, t api.ExecTarget, path string, archive io.Writer) error {
	_, err := c.session(ctx, "download", t, url.Values{}, api.ExecMessage{Path: path}, Streams{Stdout: archive})
	return err
}

// handshake is an http.RoundTripper that sends a WebSocket handshake to the first node that accepts it.
type handshake struct {
	client *Client
	call   call
	err    error // the original error, which the WebSocket library would wrap
}

// RoundTrip implements http.RoundTripper.
func (h *handshake) RoundTrip(r *http.Request) (*http.Response, error) {
	h.call.header = r.Header
	res, err := h.client.roundTrip(r.Context(), h.call)
	if err == nil && res.upgraded == nil {
		res.close()
		err = errs.New(errs.Unavailable, "%s did not upgrade the connection to WebSocket", res.node.Host).
			WithHint("if you use a proxy, check that it supports WebSocket. If you use a custom http.Client, do not set its Timeout")
	}
	if h.err = err; err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusSwitchingProtocols, Header: res.header, Body: upgradedBody{res.upgraded, res.close}}, nil
}

type upgradedBody struct {
	io.ReadWriter
	close func()
}

// Close implements io.Closer.
func (b upgradedBody) Close() error {
	b.close()
	return nil
}

func (c *Client) openSession(ctx context.Context, kind string, t api.ExecTarget, query url.Values) (*stream.Conn, error) {
	for name, value := range map[string]string{"service": t.Service, "node": t.Node, "deployment": t.Deployment} {
		setIf(query, name, value)
	}
	if t.Replica != 0 {
		query.Set("replica", strconv.Itoa(t.Replica))
	}
	h := &handshake{client: c, call: call{method: http.MethodGet, path: "/api/projects/" + url.PathEscape(t.Project) + "/" + kind, query: query}}
	conn, err := stream.Dial(ctx, &http.Client{Transport: h}, "https://kontiki/") // the host is a placeholder: h chooses the node
	if err != nil {
		return nil, cmp.Or(h.err, error(errs.New(errs.Unavailable, "failed to open the session: %w", err)))
	}
	return conn, nil
}

// session runs an exec session and returns its exit code.
func (c *Client) session(ctx context.Context, kind string, t api.ExecTarget, query url.Values, start api.ExecMessage, s Streams) (int, error) {
	conn, err := c.openSession(ctx, kind, t, query)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(ctx, conn.Close)
	go conn.KeepAlive()
	start.Type = api.ExecStart
	if err := conn.Send(start); errs.CodeOf(err) == errs.TooLarge { // other errors are ignored here, because receive reports them
		return 0, err
	}
	x := &execSession{Streams: s, conn: conn, window: make(chan struct{}, api.ExecWindow), fail: cancel}
	return x.receive(ctx)
}

type execSession struct {
	Streams
	conn   *stream.Conn
	window chan struct{} // holds one value for each unacknowledged stdin message
	fail   context.CancelCauseFunc
}

// receive handles the server's messages until the session ends.
func (x *execSession) receive(ctx context.Context) (int, error) {
	for {
		f, err := x.conn.Read()
		switch {
		case err != nil && ctx.Err() != nil:
			return 0, context.Cause(ctx)
		case err != nil:
			return 0, errs.New(errs.Unavailable, "the connection to the node was lost: %w", err).WithHint("the session has ended; check the nodes with kontiki peers")
		case f.Message == nil:
			if err := x.output(f); err != nil {
				return 0, err
			}
		case f.Message.Type == api.ExecStarted:
			if x.Started != nil {
				x.Started()
			}
			go x.sendInput(ctx)
			go x.sendControl(ctx)
		case f.Message.Type == api.ExecAck:
			for range min(f.Message.Count, len(x.window)) {
				<-x.window
			}
		case f.Message.Type == api.ExecExit && f.Message.Error != nil:
			return f.Message.Code, f.Message.Error
		case f.Message.Type == api.ExecExit:
			return f.Message.Code, nil
		}
	}
}

func (x *execSession) output(f stream.Frame) (err error) {
	w := x.Stdout
	if f.Stream == api.ExecStderr {
		w = x.Stderr
	}
	if half, ok := w.(interface{ CloseWrite() error }); ok && len(f.Data) == 0 {
		_ = half.CloseWrite() // an error means that the peer has closed the connection, which also ends the input
	} else if w != nil && len(f.Data) > 0 {
		_, err = w.Write(f.Data)
	}
	return err
}

// sendInput sends Stdin to the command. It limits unacknowledged messages to api.ExecWindow, so that signals are still
// delivered when the command does not read its input.
func (x *execSession) sendInput(ctx context.Context) {
	for buf := make([]byte, api.ExecMaxData); x.Stdin != nil; {
		n, err := x.Stdin.Read(buf)
		if n > 0 {
			select {
			case x.window <- struct{}{}:
			case <-ctx.Done():
				return
			}
			if x.conn.SendData(api.ExecStdin, buf[:n]) != nil {
				return // receive reports the broken connection
			}
		}
		if err == io.EOF {
			_ = x.conn.SendData(api.ExecStdin, nil) // receive reports a broken connection
			return
		}
		if err != nil { // abort the session, so that the command does not mistake a read error for EOF
			x.fail(err)
			return
		}
	}
}

func (x *execSession) sendControl(ctx context.Context) {
	resize, signals := x.Resize, x.Signals
	for {
		var err error
		select {
		case size, ok := <-resize:
			if !ok {
				resize = nil
				continue
			}
			err = x.conn.Send(api.ExecMessage{Type: api.ExecResize, Size: size})
		case name, ok := <-signals:
			if !ok {
				signals = nil
				continue
			}
			err = x.conn.Send(api.ExecMessage{Type: api.ExecSignal, Signal: name})
		case <-ctx.Done():
			return
		}
		if err != nil {
			return // receive reports the broken connection
		}
	}
}
