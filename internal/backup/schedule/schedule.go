// Package schedule runs automatic backups. The leader decides when to back up, on which node, and which old backup to
// remove (see Plan). It records each decision as an order, which assigns the creation or removal of one backup to a
// node. That node does the work and reports the result. If a process dies before the report, the order runs again with
// the same backup name, possibly on another node.
package schedule

import (
	"cmp"
	"context"
	"log/slog"

	"kontiki/fsm"
)

// Config holds the dependencies of Schedule. All fields are required except Missing and Logger.
type Config struct {
	Node    string // this node's ID
	State   func() *fsm.State
	Changed func() <-chan struct{} // closed when the next entry has been applied
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// ReadBarrier returns once everything committed before the call has been applied locally.
	ReadBarrier func(ctx context.Context) error
	// Create creates the backup file. It reports progress by calling alive with the number of bytes written so far, or 0.
	// It calls final before the file gets its final name, and must abort if final returns an error.
	Create func(ctx context.Context, b *fsm.Backup, alive func(size int64), final func() error) (Created, error)
	// Remove removes the backup's file.
	Remove func(ctx context.Context, b *fsm.Backup) error
	// Missing reports whether the destination is a bucket and confirms that the backup's file does not exist.
	Missing func(ctx context.Context, b *fsm.Backup) bool
	Logger  *slog.Logger
}

// Created describes a created backup file.
type Created struct {
	Size        int64
	Digest      string
	Missing     int    // number of blobs and volumes that no node could provide
	MissingText string // description of what is missing
	Content     *fsm.BackupContent
}

// Schedule runs automatic backups on one node.
type Schedule struct{ cfg Config }

// New returns the Schedule for a node.
func New(cfg Config) *Schedule {
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	return &Schedule{cfg: cfg}
}

func (s *Schedule) command(body fsm.Body) fsm.Command {
	return fsm.NewCommand(body, fsm.NodeActor(s.cfg.Node))
}
