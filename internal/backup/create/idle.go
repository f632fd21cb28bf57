package create

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/watchdog"
)

const (
	// volumeIdleTimeout is how long reading a project's volumes on one node may make no progress. The total time is not limited.
	volumeIdleTimeout = 30 * time.Minute
	keepaliveInterval = time.Minute
)

// watchedVolumes fails a read that makes no progress, so that one hung volume does not block the backup.
type watchedVolumes struct {
	Volumes
	// keepalive is called periodically until a read ends or times out, so that the leader does not reassign the backup meanwhile.
	keepalive func()
}

func (v watchedVolumes) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	var names func() []string // set before the first data
	r, err := v.watch(ctx, func(ctx context.Context, reset func()) (r io.ReadCloser, err error) {
		r, names, err = v.Volumes.Open(ctx, node, project, func() { reset(); progress() })
		return r, err
	})
	return r, func() []string { return names() }, err
}

func (v watchedVolumes) OpenStaged(ctx context.Context, staged fsm.KeptVolumes) (io.ReadCloser, error) {
	return v.watch(ctx, func(ctx context.Context, _ func()) (io.ReadCloser, error) { return v.Volumes.OpenStaged(ctx, staged) })
}

// watch returns the data of the source that open returns. It opens and reads the source in a goroutine that it does not wait for,
// because a read of a hung mount cannot be canceled.
func (v watchedVolumes) watch(ctx context.Context, open func(ctx context.Context, reset func()) (io.ReadCloser, error)) (io.ReadCloser, error) {
	ctx, dog := watchdog.New(ctx, volumeIdleTimeout)
	r, w := io.Pipe()
	fail := func(err error) {
		if dog.Expired() {
			err = errs.New(errs.Timeout, "timed out after %.0f minutes without progress (check the node's disks and Docker engine)", volumeIdleTimeout.Minutes())
		}
		w.CloseWithError(err)
	}
	go func() {
		for backoff.For(ctx, keepaliveInterval) == nil {
			v.keepalive()
		}
		fail(ctx.Err())
	}()
	go func() {
		source, err := open(ctx, dog.Reset)
		if err == nil {
			defer source.Close()
			_, err = io.Copy(w, dog.Reader(source))
		}
		fail(err)
	}()
	data := watchedData{bufio.NewReader(r), r, dog}
	if _, err := data.Peek(1); err != nil && !errors.Is(err, io.EOF) {
		_ = data.Close() // never fails
		return nil, err
	}
	return data, nil
}

// watchedData is the result of watch. Closing it cancels the source.
type watchedData struct {
	*bufio.Reader
	pipe *io.PipeReader
	dog  *watchdog.Watchdog
}

func (d watchedData) Close() error {
	d.dog.Stop()
	return d.pipe.Close()
}
