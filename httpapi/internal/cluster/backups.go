package cluster

import (
	"net/http"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// CreateBackup streams a backup.
func (s *Handlers) CreateBackup(c *rest.Call) error {
	if s.Backup == nil {
		return errs.New(errs.Unavailable, "this node cannot create backups")
	}
	var in api.Backup
	if err := c.DecodeJSON(&in); err != nil {
		return err
	}
	c.ClearDeadlines() // volumes can take hours to read
	write, without, err := s.Backup(c.Request.Context(), in)
	if err != nil {
		return err
	}
	if c.State.Has(feature.AuditDetails) {
		if _, err := c.Propose(fsm.BackupMade{StateOnly: in.StateOnly}, nil); err != nil {
			return err
		}
	}
	if without != "" {
		c.Writer.Header().Set(api.HeaderLacks, errs.Line(without))
	}
	if err := c.Attach(api.ContentTypeBackup, "kontiki-"+time.Now().UTC().Format("20060102T150405Z")+".age", write); err != nil {
		return err
	}
	c.Logger.Info("backup created", "actor", c.Actor(), "request_id", c.ID)
	return nil
}

func (s *Handlers) ListBackups(c *rest.Call, state *fsm.State) error {
	out := api.Backups{Items: []fsm.Backup{}, BackupSummary: api.SummariseBackups(state, fsm.Now())}
	for b := range state.Backups() {
		out.Items = append(out.Items, *b)
	}
	slices.SortFunc(out.Items, func(a, b fsm.Backup) int { return int(b.CreateIndex) - int(a.CreateIndex) })
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) RequestBackup(c *rest.Call) error {
	result, err := c.Propose(fsm.BackupAsk{ID: fsm.NewID(), At: fsm.Now()}, nil)
	if err != nil {
		return err
	}
	var made fsm.Backup
	if err := result.Decode(&made); err != nil {
		return errs.New(errs.Internal, "failed to read the backup: %w", err)
	}
	return c.Reply(http.StatusAccepted, made)
}

func (s *Handlers) ForgetBackup(c *rest.Call) error {
	if err := c.CatchUp(); err != nil {
		return err
	}
	name := c.Param("name")
	// If no backup has this name, still propose the command, with the name as the ID. The request may be a retry of one
	// that already removed the backup, and must then get the same result.
	cmd := fsm.BackupForget{ID: name}
	for b := range c.Replica.State().Backups() {
		if b.Name == name {
			cmd.ID = b.ID
		}
	}
	return c.Submit(cmd)
}
