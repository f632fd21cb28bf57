// Package iofunc builds readers and writers from functions, to count, pace or cancel a stream.
package iofunc

import (
	"context"
	"io"
)

// Reader adapts a function to io.Reader.
type Reader func([]byte) (int, error)

func (f Reader) Read(b []byte) (int, error) { return f(b) }

// Writer adapts a function to io.Writer.
type Writer func([]byte) (int, error)

func (f Writer) Write(b []byte) (int, error) { return f(b) }

// BeforeRead returns a reader that calls f before each read of r.
func BeforeRead(r io.Reader, f func()) io.Reader {
	return Reader(func(b []byte) (int, error) {
		f()
		return r.Read(b)
	})
}

// AfterRead returns a reader that calls f after each read of r, with the number of bytes read so far.
func AfterRead(r io.Reader, f func(total int64)) io.Reader {
	var total int64
	return Reader(func(b []byte) (int, error) {
		n, err := r.Read(b)
		total += int64(n)
		f(total)
		return n, err
	})
}

// AfterWrite returns a writer that calls f after each write to w, with the number of bytes written so far.
func AfterWrite(w io.Writer, f func(total int64)) io.Writer {
	var total int64
	return Writer(func(b []byte) (int, error) {
		n, err := w.Write(b)
		total += int64(n)
		f(total)
		return n, err
	})
}

// WithContext returns a reader that fails once ctx is done.
func WithContext(ctx context.Context, r io.Reader) io.Reader {
	return Reader(func(b []byte) (int, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		return r.Read(b)
	})
}

// Throttled returns a reader that calls wait with the size of each successful read of r. wait may be nil.
func Throttled(ctx context.Context, r io.Reader, wait func(ctx context.Context, bytes int) error) io.Reader {
	return Reader(func(b []byte) (int, error) {
		n, err := r.Read(b)
		if n > 0 && err == nil && wait != nil {
			err = wait(ctx, n)
		}
		return n, err
	})
}
