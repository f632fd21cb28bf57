package docker

import (
	"context"
	"time"

	cerrdefs "github.com/containerd/errdefs"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// ReadOutput implements engine.Engine.
func (e *Engine) ReadOutput(ctx context.Context, id string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error {
	err := e.readLogs(ctx, id, LogOptions{Since: since}, fn)
	if cerrdefs.IsNotFound(err) {
		return errs.New(errs.NotFound, "container %s does not exist: %w", id, err)
	}
	return err
}

// keepOutput passes the last output of a stopped container to Config.SaveOutput. It is safe to repeat, and delays the
// removal only briefly: the container is removed even if the engine or the disk fails to save the output.
func (e *Engine) keepOutput(ctx context.Context, p part, id string, grace time.Duration) {
	if e.cfg.SaveOutput == nil || p.role != roleApp && p.role != roleJob {
		return
	}
	limit := e.limits.output
	// Shorten the timeout for a forced removal, because canceling a deployment must finish within a second.
	if grace == 0 {
		limit = min(limit, e.limits.forcedOutput)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last lastLines
	err := e.readLogs(ctx, id, LogOptions{Tail: engine.MaxSavedLines}, last.add)
	if cerrdefs.IsNotFound(err) {
		return
	}
	if err == nil && len(last.lines) > 0 {
		err = e.cfg.SaveOutput(ctx, engine.FinalOutput{Project: p.project, Deployment: p.deployment, Container: id, Lines: last.lines})
	}
	if err != nil {
		e.cfg.Logger.Warn("cannot save the last output of a removed container", p.attrs("container", id, "error", err)...)
	}
}

// lastLines collects lines and discards the oldest beyond the limits.
type lastLines struct {
	lines []engine.Line
	bytes int
}

func (l *lastLines) add(at time.Time, stderr bool, text string) error {
	l.lines, l.bytes = append(l.lines, engine.Line{At: at, Stderr: stderr, Text: text}), l.bytes+len(text)
	for len(l.lines) > engine.MaxSavedLines || l.bytes > engine.MaxSavedBytes {
		l.bytes -= len(l.lines[0].Text)
		l.lines[0].Text = ""
		l.lines = l.lines[1:]
	}
	return nil
}
