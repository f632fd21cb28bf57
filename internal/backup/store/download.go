package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"kontiki/internal/base/backoff"
	"kontiki/internal/base/watchdog"
)

// idleTimeout limits the wait for a download's response, and for more of its body.
const idleTimeout = 30 * time.Second

var (
	errStalled      = fmt.Errorf("no response for %s", idleTimeout)
	errCannotResume = errors.New("cannot resume the interrupted download: the file has changed, or the service does not support range requests")
)

// overloaded reports whether the service has stalled, or has asked for fewer requests.
func overloaded(err error) bool { return errors.Is(err, errStalled) || throttled(err) }

// throttled is false for other causes of the status 503, such as a proxy whose upstream is down.
func throttled(err error) bool {
	response := minio.ToErrorResponse(err)
	return strings.HasPrefix(response.Code, "SlowDown") || response.StatusCode == http.StatusTooManyRequests
}

// transient reports whether a later request may succeed.
func transient(err error) bool {
	status := minio.ToErrorResponse(err).StatusCode
	return !errors.Is(err, errCannotResume) && (status == 0 || status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests)
}

// download reads a file, and resumes with a range request if the connection fails or stalls.
type download struct {
	ctx    context.Context
	bucket *bucket
	key    string

	body     io.ReadCloser
	dog      *watchdog.Watchdog // of the current request; runs only while waiting for the service
	etag     string
	offset   int64
	failures int   // since the last progress
	err      error // ends the download
}

// download starts a download. It repeats the first request after the errors that retry accepts.
func (b *bucket) download(ctx context.Context, key string, retry func(error) bool) (io.ReadCloser, error) {
	d := &download{ctx: ctx, bucket: b, key: key, body: http.NoBody}
	if err := d.retry(d.request(), retry); err != nil {
		return nil, err
	}
	return d, nil
}

// retry repeats the request while it fails with an error that is retryable. err is the result of the last attempt.
func (d *download) retry(err error, retryable func(error) bool) error {
	for ; err != nil; err = d.request() {
		_ = d.Close() // err is the cause
		if d.dog.Expired() {
			err = errStalled
		}
		if d.failures++; d.failures >= maxAttempts || !retryable(err) {
			return err
		}
		if err := backoff.For(d.ctx, retryDelay(d.failures)); err != nil {
			return err
		}
	}
	return nil
}

// request requests the rest of the file.
func (d *download) request() error {
	var ctx context.Context
	ctx, d.dog = watchdog.New(d.ctx, idleTimeout)
	defer d.dog.Pause()
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := minio.Core{Client: d.bucket.client}.GetObject(ctx, d.bucket.name, d.key, options)
	if err != nil {
		return err
	}
	if d.body = body; d.offset > 0 && (info.ETag != d.etag || !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.offset))) {
		return errCannotResume
	}
	d.etag = info.ETag
	return nil
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (n int, err error) {
	for n == 0 && d.err == nil {
		d.dog.Reset()
		n, err = d.body.Read(p)
		if d.dog.Pause(); n > 0 {
			d.offset, d.failures = d.offset+int64(n), 0
		}
		if err == nil || errors.Is(err, io.EOF) {
			return n, err
		}
		d.err = d.retry(err, transient)
	}
	return n, d.err
}

// Close implements io.Closer.
func (d *download) Close() error {
	defer d.dog.Stop()
	return d.body.Close()
}
