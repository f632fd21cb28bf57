package certs

import (
	"cmp"
	"context"
	"log/slog"

	"kontiki/fsm"
)

// Config holds the dependencies of Certs. All fields are required except ReadBarrier, GetStatus and Logger.
type Config struct {
	Node    string // this node's ID
	State   func() *fsm.State
	Changed func() <-chan struct{} // closed when the next entry has been applied
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Seal    func(ctx context.Context, scope, value string) (fsm.Sealed, error)
	Open    func(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	// Secret decrypts a stored credential and returns its server, username and secret.
	Secret func(ctx context.Context, name string) (server, username, secret string, err error)
	// ReadBarrier returns once everything committed before the call has been applied locally.
	ReadBarrier func(ctx context.Context) error
	// GetStatus sends a GET request for path, which includes a query, to a project and returns the response status.
	GetStatus func(ctx context.Context, project, path string) (status int, err error)
	// Tickets returns the current cluster-wide secret from which session ticket keys are derived.
	Tickets func() ([]byte, error)
	Logger  *slog.Logger
}

// Certs serves the cluster's certificates on one node and places the orders that the leader assigns to it.
type Certs struct {
	cfg        Config
	ready      cache
	tickets    tickets
	hostChecks hostChecks
}

// New returns the Certs for a node.
func New(cfg Config) *Certs {
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	return &Certs{cfg: cfg, tickets: tickets{secret: cfg.Tickets}}
}
