package rest

import (
	"fmt"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// StreamWrite is how long a stream's client may stall before it is disconnected.
const StreamWrite = 10 * time.Second

// BeginStream enforces MaxStreams and writes the response headers. The caller must call done when the stream ends.
func (c *Call) BeginStream() (out *EventWriter, done func(), err error) {
	if c.Streams.Add(1) > int64(c.MaxStreams) {
		c.Streams.Add(-1)
		return nil, nil, errs.New(errs.TooMany, "this node has reached its limit of %d open event streams", c.MaxStreams).
			WithHint("close some streams, or use another node")
	}
	h := c.Writer.Header()
	h.Set("Content-Type", api.ContentTypeEvent)
	h.Set("X-Accel-Buffering", "no")
	c.Writer.WriteHeader(http.StatusOK)
	return &EventWriter{call: c, flush: http.NewResponseController(c.Writer)}, func() {
		c.ClearDeadlines()
		c.Streams.Add(-1)
	}, nil
}

// EventWriter writes server-sent events. A write fails if the client stalls for StreamWrite.
type EventWriter struct {
	call  *Call
	flush *http.ResponseController
	buf   []byte
}

// Add buffers one event. An empty id is omitted.
func (w *EventWriter) Add(id string, t api.EventType, data []byte) {
	if id != "" {
		w.buf = append(append(append(w.buf, "id: "...), id...), '\n')
	}
	w.buf = append(append(w.buf, "event: "...), t...)
	w.buf = append(append(w.buf, "\ndata: "...), data...)
	w.buf = append(w.buf, "\n\n"...)
}

func (w *EventWriter) Comment(text string) error {
	w.buf = append(append(append(w.buf, ": "...), text...), "\n\n"...)
	return w.Send()
}

func (w *EventWriter) Send() error {
	w.call.extend(time.Time{}, time.Now().Add(StreamWrite))
	_, err := w.call.Writer.Write(w.buf)
	w.buf = w.buf[:0]
	if err != nil {
		return fmt.Errorf("failed to write events: %w", err)
	}
	if err := w.flush.Flush(); err != nil {
		return fmt.Errorf("failed to flush events: %w", err)
	}
	return nil
}
