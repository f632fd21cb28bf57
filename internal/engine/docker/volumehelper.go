package docker

import (
	"bufio"
	"cmp"
	"context"
	"io"

	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/volume"
)

// writeMemory limits a helper that writes volume data. It includes the page cache, so a low limit makes the helper wait for
// the kernel to write and reclaim its pages.
const writeMemory = 1 << 30

// writeHelper is a container that runs volume.Serve. Starting and removing a container takes longer than most requests, so a
// helper can be started in advance, and a request does not wait for its removal.
type writeHelper struct {
	in        *io.PipeWriter
	out       *io.PipeReader
	cancel    context.CancelFunc
	responded bool          // whether it has written any output
	succeeded bool          // whether it has confirmed its request
	removed   chan struct{} // closed when the container is gone
	err       error         // why it failed; set before removed is closed
}

// writeSession sends a request to a helper.
type writeSession func(in io.Writer, out *bufio.Reader) error

func sendRequest(r volume.Request) writeSession {
	return func(in io.Writer, _ *bufio.Reader) error { return r.Send(in) }
}

// startWriteHelper starts a helper in the background. It runs until it has served one request or is closed, even if ctx ends.
func (e *Engine) startWriteHelper(ctx context.Context, project string, m mount.Mount) *writeHelper {
	stdin, in := io.Pipe()
	out, stdout := io.Pipe()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	h := &writeHelper{in: in, out: out, cancel: cancel, removed: make(chan struct{})}
	m.Target = volumesMount
	go func() {
		defer close(h.removed)
		defer cancel()
		h.err = e.runHelper(ctx, copier(project, helperWrite, m), stdin, stdout)
		stdin.Close()
		stdout.Close()
	}()
	return h
}

// Read returns the helper's output.
func (h *writeHelper) Read(b []byte) (int, error) {
	n, err := h.out.Read(b)
	h.responded = h.responded || n > 0
	return n, err
}

// run calls session, and waits until the helper confirms the request or exits.
func (h *writeHelper) run(ctx context.Context, session writeSession) error {
	defer context.AfterFunc(ctx, h.cancel)()
	out := bufio.NewReader(h)
	err := session(h.in, out)
	if h.in.CloseWithError(err); err == nil {
		h.succeeded = volume.Succeeded(out)
	}
	if h.out.Close(); h.succeeded {
		return nil
	}
	if <-h.removed; errs.CodeOf(err) == errs.Digest {
		return err
	}
	return cmp.Or(h.err, err) // h.err includes the error that the input was closed with
}

// close waits until the helper is removed. It ends one that has received no request.
func (h *writeHelper) close() {
	if !h.succeeded {
		h.cancel()
		h.in.CloseWithError(context.Canceled)
		h.out.Close()
	}
	<-h.removed
}
