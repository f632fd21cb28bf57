package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// syncPassed saves that this start of an unreplicated database's container has passed a check, or restores that fact if an earlier
// process saved it. Without it, a database that hangs looks like one that is recovering, and is never restarted. started is the result
// of observeStart. The file is not synced: a reboot makes it obsolete, and one that is missing or incomplete matches no start.
func (a *Agent) syncPassed(d *fsm.Deployment, c *inventory.ContainerState, started time.Time) {
	if a.cfg.ChecksDir == "" || !d.ManagesData() || d.Replicated() || c.Started.IsZero() {
		return
	}
	path, start := filepath.Join(a.cfg.ChecksDir, d.ID), fmt.Sprintln(c.Container, c.Started.UnixNano())
	content, _ := os.ReadFile(path) // an unreadable file matches no start either
	switch saved, passed := string(content) == start, a.checks.passedSince(d.ID, started); {
	case saved && !passed:
		a.checks.pass(d.ID, started)
	case passed && !saved:
		if err := errors.Join(os.MkdirAll(a.cfg.ChecksDir, 0o700), os.WriteFile(path, []byte(start), 0o600)); err != nil {
			a.cfg.Logger.Warn("cannot save the result of a health check", "project", d.Project, "deployment", d.ID, "error", err)
		}
	}
}

// prunePassed deletes the files of syncPassed for deployments that are not live.
func (a *Agent) prunePassed() {
	if a.cfg.ChecksDir == "" {
		return
	}
	files, err := os.ReadDir(a.cfg.ChecksDir)
	for _, f := range files {
		if d := a.cfg.Replica.State().Deployment(f.Name()); d == nil || !d.Live() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(a.cfg.ChecksDir, f.Name())))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.cfg.Logger.Warn("cannot delete the results of old health checks", "error", err)
	}
}
