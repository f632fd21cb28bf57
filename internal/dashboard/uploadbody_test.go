package dashboard

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// timed is a ResponseWriter that records its deadlines.
type timed struct {
	*httptest.ResponseRecorder
	read, write time.Time
}

func (w *timed) SetReadDeadline(t time.Time) error  { w.read = t; return nil }
func (w *timed) SetWriteDeadline(t time.Time) error { w.write = t; return nil }

// slowly returns one byte every twenty seconds until the connection's deadline passes.
type slowly struct {
	conn *timed
	left int
}

func (s *slowly) Read(p []byte) (int, error) {
	time.Sleep(20 * time.Second)
	if time.Now().After(s.conn.read) {
		return 0, errors.New("i/o timeout")
	}
	if s.left--; s.left < 0 {
		return 0, io.EOF
	}
	return 1, nil
}

func TestAnUploadMayTakeLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := &timed{ResponseRecorder: httptest.NewRecorder()}
		body := &uploadBody{ReadCloser: io.NopCloser(&slowly{conn: conn, left: 100}), conn: http.NewResponseController(conn)}
		if b, err := io.ReadAll(body); len(b) != 100 || err != nil {
			t.Errorf("%d bytes came within half an hour: %v", len(b), err)
		}
		if !conn.read.IsZero() || time.Until(conn.write) < time.Minute {
			t.Errorf("at its end the deadlines are %v and %v", conn.read, conn.write)
		}
		began := time.Now()
		refused := &uploadBody{ReadCloser: io.NopCloser(&slowly{conn: conn, left: 100}), conn: http.NewResponseController(conn)}
		if refused.drain(); time.Since(began) > time.Minute {
			t.Errorf("a rejected body was drained for %v", time.Since(began))
		}
	})
}
