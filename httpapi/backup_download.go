package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// createBackup streams a backup. A failure after the response has started aborts the connection, so that the client can
// tell that the file is truncated.
func (s *server) createBackup(c *call) error {
	if s.Backup == nil {
		return errs.New(errs.Unavailable, "this node cannot create backups")
	}
	var in api.Backup
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	write, without, err := s.Backup(c.Request.Context(), in)
	if err != nil {
		return err
	}
	if c.state.Has(feature.AuditDetails) {
		if _, err := s.propose(c, fsm.BackupMade{StateOnly: in.StateOnly}, nil); err != nil {
			return err
		}
	}
	h := c.Writer.Header()
	h.Set("Content-Type", api.ContentTypeBackup)
	h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="kontiki-%s.age"`, time.Now().UTC().Format("20060102T150405Z")))
	if without != "" {
		h.Set(api.HeaderLacks, errs.Line(without))
	}
	c.Writer.WriteHeader(http.StatusOK)
	if err := write(deadlineWriter{c}); err != nil {
		s.Logger.Warn("backup was interrupted", "error", err, "actor", c.actor(), "request_id", c.id)
		panic(http.ErrAbortHandler)
	}
	c.extend(time.Time{}, time.Time{}) // clear the deadline: the connection may serve other requests
	s.Logger.Info("backup created", "actor", c.actor(), "request_id", c.id)
	return nil
}

// backupWrite is how long a client that downloads a backup may stall.
const backupWrite = time.Minute

// deadlineWriter extends the write deadline before each write, so a download lasts as long as the client keeps reading.
type deadlineWriter struct{ c *call }

var _ io.Writer = deadlineWriter{}

func (p deadlineWriter) Write(b []byte) (int, error) {
	p.c.extend(time.Time{}, time.Now().Add(backupWrite))
	return p.c.Writer.Write(b)
}
