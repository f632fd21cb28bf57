package rest

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/iofunc"
)

// deadlineRecorder records a connection's deadlines.
type deadlineRecorder struct {
	ResponseWriter
	read, write time.Time
}

func (w *deadlineRecorder) SetReadDeadline(at time.Time) error  { w.read = at; return nil }
func (w *deadlineRecorder) SetWriteDeadline(at time.Time) error { w.write = at; return nil }

// HTTP/2 resets a stream at its write deadline, even while the handler only reads.
func TestVolumeDataMayStallWhileABackupIsSearched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &deadlineRecorder{}
		c := &Call{Backend: &Backend{StillAuthorized: func(*Call) bool { return true }}, Writer: w, Request: httptest.NewRequest("POST", "/", strings.NewReader("data"))}
		if _, err := io.ReadAll(c.DataBody()); err != nil || time.Until(w.read) < time.Hour || !w.write.After(w.read) {
			t.Errorf("reading may take %s, and writing %s: %v", time.Until(w.read), time.Until(w.write), err)
		}
	})
}

func TestTheLastReadChecksTheToken(t *testing.T) {
	valid := true
	data := iofunc.Reader(func([]byte) (int, error) {
		valid = false
		return 1, io.EOF
	})
	c := &Call{Backend: &Backend{StillAuthorized: func(*Call) bool { return valid }}, Writer: &deadlineRecorder{}, Request: httptest.NewRequest("POST", "/", data)}
	if _, err := io.ReadAll(c.DataBody()); errs.CodeOf(err) != errs.Unauthorized {
		t.Errorf("a token that was revoked during the last read: %v", err)
	}
}
