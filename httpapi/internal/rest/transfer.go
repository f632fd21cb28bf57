package rest

import (
	"errors"
	"fmt"
	"io"
	"math"
	"mime"
	"net/http"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// downloadStall is how long a download may stall.
const downloadStall = time.Minute

const (
	uploadIdleTimeout = 30 * time.Second // how long an upload may stall
	// dataIdleTimeout replaces it for volume data. A backup can only be read in order, so its reader sends nothing while it skips
	// the other volumes. TCP keepalives detect a client that is gone.
	dataIdleTimeout       = 6 * time.Hour
	uploadResponseTimeout = 5 * time.Minute
)

// ArchiveMedia returns the media type in a Content-Type header, which must be one of api.ArchiveTypes.
func ArchiveMedia(header string) (string, error) {
	media, _, err := mime.ParseMediaType(header)
	if err != nil || !slices.Contains(api.ArchiveTypes, media) {
		return "", errs.New(errs.UnsupportedType, "unsupported Content-Type %q", errs.Clip(header)).WithField("Content-Type").
			WithHint("send an archive as application/gzip, application/x-tar, application/zstd, application/zip or application/octet-stream, " +
				"and a git repository or an image as application/json")
	}
	return media, nil
}

// UploadBody reads an upload that may take any time in total, but must not stall, exceed the limit or outlast its token.
type UploadBody struct {
	call                 *Call
	from                 io.Reader
	n, limit             int64
	over                 func() error
	idle                 time.Duration
	extended, authorized time.Time // when the deadlines were last extended, and the token checked
	// ended is set at EOF. From then on net/http reads the connection itself, and a read deadline would cancel the
	// request.
	ended bool
	Err   error // first read error
}

// Read implements io.Reader.
func (b *UploadBody) Read(p []byte) (int, error) {
	switch {
	case b.Err != nil:
		return 0, b.Err
	case b.ended:
		return 0, io.EOF
	}
	if now := time.Now(); now.Sub(b.extended) > time.Second {
		b.extended = now
		b.call.extend(now.Add(b.idle), now.Add(b.idle+uploadResponseTimeout))
	}
	n, err := b.from.Read(p)
	b.n += int64(n)
	b.ended = errors.Is(err, io.EOF)
	if b.ended || time.Since(b.authorized) > time.Second { // after the read, which may have waited for hours
		b.authorized = time.Now()
		if b.Err = b.call.checkRevoked(); b.Err != nil {
			return 0, b.Err
		}
	}
	switch {
	case b.n > b.limit:
		b.Err = b.over()
		return 0, b.Err
	case err != nil && !b.ended:
		b.Err = BodyReadError(b.call.Request, b.n, err)
		return n, b.Err
	}
	return n, err
}

// LimitedBody returns a reader of an upload. It fails with the error that over returns once limit bytes are exceeded.
func (c *Call) LimitedBody(from io.Reader, limit int64, over func() error) *UploadBody {
	return &UploadBody{call: c, from: from, limit: limit, over: over, idle: uploadIdleTimeout}
}

// DataBody returns a reader of an upload of volume data. It has no limit, because the stores reject what does not fit on the disk.
func (c *Call) DataBody() *UploadBody {
	return &UploadBody{call: c, from: c.Request.Body, limit: math.MaxInt64, idle: dataIdleTimeout}
}

// Uploaded starts the deadline for the response to an upload.
func (c *Call) Uploaded() { c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout)) }

// Attach responds with the file that write produces, which may take any time in total but must not stall. An error before
// the first data is returned. A later one aborts the connection, so that a partial file does not look complete.
func (c *Call) Attach(contentType, filename string, write func(io.Writer) error) error {
	c.ClearDeadlines()
	defer c.ClearDeadlines()
	file := &attachment{call: c, contentType: contentType, filename: filename}
	err := write(file)
	if end := c.Request.Header.Get(api.HeaderEnd); err == nil && end != "" {
		_, err = io.WriteString(file, end)
	}
	if err != nil && c.Writer.Written() {
		c.Logger.Warn("download was interrupted", "file", filename, "error", err, "actor", c.Actor(), "request_id", c.ID)
		panic(http.ErrAbortHandler)
	}
	if errs.CodeOf(err) == errs.Internal { // nothing was sent, so clients may retry, also on another node
		return errs.New(errs.Unavailable, "failed to create %s: %w", filename, err).WithHint("retry; the node's log has the details")
	}
	return err
}

// attachment sends the header with the first data, and extends the write deadline before each write.
type attachment struct {
	call                  *Call
	contentType, filename string
	authorized            time.Time // when the token was last checked
}

func (a *attachment) Write(b []byte) (int, error) {
	if time.Since(a.authorized) > time.Second {
		if err := a.call.checkRevoked(); err != nil {
			return 0, err
		}
		a.authorized = time.Now()
	}
	w := a.call.Writer
	if !w.Written() {
		w.Header().Set("Content-Type", a.contentType)
		w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", a.filename))
		if end := a.call.Request.Header.Get(api.HeaderEnd); end != "" {
			w.Header().Set(api.HeaderEnd, end)
		}
	}
	a.call.extend(time.Time{}, time.Now().Add(downloadStall))
	return w.Write(b)
}
