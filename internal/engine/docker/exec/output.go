package exec

import (
	"bytes"
	"context"
	"errors"
	"io"
	"syscall"
	"time"
)

const (
	outputChunk = 32 << 10
	// runningChunks and exitedChunks limit how many chunks are buffered while a process runs, and how many more after it has exited.
	// exitedChunks is large enough for all output that can be left in the engine and its pipes.
	runningChunks = 8
	exitedChunks  = 256
	exitPoll      = 250 * time.Millisecond
)

// outputReader reads a process's output ahead of a slow consumer. Two seconds after a process has exited, the engine
// silently discards the output that is still in its pipes, so by then all of it must have been read.
type outputReader struct {
	ctx    context.Context
	chunks chan []byte
	taken  chan struct{}
	rest   []byte
	err    error // set before chunks is closed
}

// readAhead reads r until it ends. Once ctx is done, it discards the rest, so that the process can still exit. running reports
// whether the process is known to be running.
func readAhead(ctx context.Context, r io.Reader, running func(context.Context) bool) io.Reader {
	o := &outputReader{ctx: ctx, chunks: make(chan []byte, 2*exitedChunks), taken: make(chan struct{}, 1)}
	go func() {
		// The engine resets the connection, after all output, if a process exits without reading its input.
		if o.err = o.fill(ctx, r, running); errors.Is(o.err, syscall.ECONNRESET) {
			o.err = io.EOF
		}
		close(o.chunks)
		_, _ = io.Copy(io.Discard, r) // ends when the connection is closed
	}()
	return o
}

func (o *outputReader) fill(ctx context.Context, r io.Reader, running func(context.Context) bool) error {
	tick := time.NewTicker(exitPoll)
	defer tick.Stop()
	for buf, limit := make([]byte, outputChunk), runningChunks; ; {
		for len(o.chunks) >= limit {
			select {
			case <-o.taken:
			case <-tick.C:
				// Use a short timeout, because some engines do not respond for two seconds after the process has
				// exited.
				limited, cancel := context.WithTimeout(ctx, exitPoll)
				if running(limited) { // an earlier check may have timed out, and the reserve must be free at the exit
					limit = runningChunks
				} else if limit == runningChunks {
					limit = min(len(o.chunks)+exitedChunks, cap(o.chunks))
				}
				cancel()
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		n, err := r.Read(buf)
		if n > 0 {
			o.chunks <- bytes.Clone(buf[:n])
		}
		if err != nil {
			return err
		}
	}
}

// Read implements io.Reader.
func (o *outputReader) Read(b []byte) (int, error) {
	if len(o.rest) == 0 {
		select {
		case o.rest = <-o.chunks:
		case <-o.ctx.Done():
			return 0, o.ctx.Err()
		}
		if o.rest == nil {
			return 0, o.err
		}
		select {
		case o.taken <- struct{}{}:
		default:
		}
	}
	n := copy(b, o.rest)
	o.rest = o.rest[n:]
	return n, nil
}
