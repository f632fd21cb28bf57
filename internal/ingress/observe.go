package ingress

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"net/http"
	"time"
)

// statusClientClosed is recorded for a request that was aborted before its response started. nginx uses the same code.
const statusClientClosed = 499

// recorder records the status, latency and size of the response to one project request.
type recorder struct {
	http.ResponseWriter
	start    time.Time
	status   int           // 0 until the response starts
	latency  time.Duration // until the response started
	bytes    int64
	returned bool // false if the handler aborted the response
}

func (w *recorder) started(status int) {
	if w.status == 0 {
		w.status, w.latency = status, time.Since(w.start)
	}
}

// WriteHeader implements http.ResponseWriter.
func (w *recorder) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.started(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *recorder) Write(p []byte) (int, error) {
	w.started(http.StatusOK)
	n, err := w.ResponseWriter.Write(p)
	w.bytes += int64(n)
	return n, err
}

// ReadFrom implements io.ReaderFrom, so that files can use sendfile.
func (w *recorder) ReadFrom(r io.Reader) (int64, error) {
	w.started(http.StatusOK)
	n, err := io.Copy(w.ResponseWriter, r)
	w.bytes += n
	return n, err
}

// Hijack implements http.Hijacker. The ingress takes over a connection only to switch protocols.
func (w *recorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		w.started(http.StatusSwitchingProtocols)
	}
	return conn, buffered, err
}

// Unwrap returns the underlying writer for http.ResponseController.
func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// observe reports a finished request to the metrics and the access log.
func (g *Ingress) observe(w *recorder, r *http.Request, to *hostEntry, client string) {
	if w.returned {
		w.started(http.StatusOK)
	}
	w.started(statusClientClosed)
	if to.responses != nil && w.status != statusClientClosed {
		to.responses.Add(w.status)
	}
	if g.cfg.Observe != nil {
		g.cfg.Observe(to.Project, w.status, w.latency)
	}
	if g.cfg.AccessLog == nil {
		return
	}
	h := w.Header()
	g.cfg.AccessLog.add(accessEntry{Time: w.start.UTC(), Client: client, Method: r.Method, Host: r.Host, Path: cmp.Or(r.URL.EscapedPath(), "/"),
		Protocol: r.Proto, Status: w.status, Bytes: w.bytes, Duration: time.Since(w.start).Round(time.Microsecond).Seconds(),
		Project: to.Project, Deployment: h.Get(HeaderRelease), Node: h.Get(HeaderNode), UserAgent: r.UserAgent()})
}
