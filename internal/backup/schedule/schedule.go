// Package schedule has the cluster make backups by itself. The leader decides when, by which node, and which old one goes (Plan); that node
// does it and reports. Whichever process dies in between, the order is carried out again, here or elsewhere, under the same name.
package schedule

import (
	"context"
	"log/slog"

	"kontiki/fsm"
)

// Config is what Schedule takes from its node. Everything is required but Logger.
type Config struct {
	Node    string // ID
	State   func() *fsm.State
	Changed func() <-chan struct{} // closed when the next entry has been applied
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// Renew returns when the committed state is here that was committed when it was called.
	Renew func(ctx context.Context) error
	// Make makes the backup's file. It calls alive with the bytes written so far, or 0, as long as it gets on, and final before the
	// file gets its name: an error of that is to end it.
	Make func(ctx context.Context, b *fsm.Backup, alive func(size int64), final func() error) (Made, error)
	// Remove removes the backup's file.
	Remove func(ctx context.Context, b *fsm.Backup) error
	Logger *slog.Logger
}

// Made is a file that was made.
type Made struct {
	Size    int64
	Digest  string
	Missing int    // parts that no node could give
	Lacks   string // says which
}

// Schedule is one node's part in the cluster's backups.
type Schedule struct{ cfg Config }

// New makes a node's Schedule.
func New(cfg Config) *Schedule {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return &Schedule{cfg: cfg}
}

func (s *Schedule) command(body fsm.Body) fsm.Command {
	return fsm.NewCommand(body, fsm.NodeActor(s.cfg.Node))
}
