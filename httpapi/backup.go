package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// makeBackup answers with a backup. What fails after its beginning breaks the connection: the file is cut off then, and known to be.
func (s *server) makeBackup(c *call) error {
	if s.Backup == nil {
		return errs.New(errs.Unavailable, "this node cannot make a backup")
	}
	var in api.Backup
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	write, without, err := s.Backup(c.Request.Context(), in)
	if err != nil {
		return err
	}
	if c.state.Level() >= fsm.Level6 {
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
	if err := write(patient{c}); err != nil {
		s.Logger.Warn("a backup was cut off", "error", err, "actor", c.actor(), "request_id", c.id)
		panic(http.ErrAbortHandler)
	}
	c.extend(time.Time{}, time.Time{}) // the connection may serve other requests
	s.Logger.Info("made a backup", "actor", c.actor(), "request_id", c.id)
	return nil
}

// backupWrite is how long whoever reads a backup may not take anything.
const backupWrite = time.Minute

// patient writes for as long as somebody reads.
type patient struct{ c *call }

var _ io.Writer = patient{}

func (p patient) Write(b []byte) (int, error) {
	p.c.extend(time.Time{}, time.Now().Add(backupWrite))
	return p.c.Writer.Write(b)
}
