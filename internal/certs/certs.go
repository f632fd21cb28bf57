package certs

import (
	"context"
	"log/slog"

	"kontiki/fsm"
)

// Config is what Certs takes from its node. Everything is required but Renew, Ask and Logger.
type Config struct {
	Node    string // ID
	State   func() *fsm.State
	Changed func() <-chan struct{} // closed when the next entry has been applied
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	Seal    func(ctx context.Context, scope, value string) (fsm.Sealed, error)
	Open    func(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	// Secret opens a stored credential: its server, user name and secret.
	Secret func(ctx context.Context, name string) (server, username, secret string, err error)
	// Renew returns when the committed state is here that was committed when it was called.
	Renew func(ctx context.Context) error
	// Ask has a project answer a GET request for a path with a query, and gives the answer's status.
	Ask     func(ctx context.Context, project, path string) (status int, err error)
	Tickets []byte // a secret that all nodes have, for the keys of session tickets
	Logger  *slog.Logger
}

// Certs serves the cluster's certificates on one node, and gets those that the leader has this node order.
type Certs struct {
	cfg       Config
	ready     cache
	tickets   tickets
	questions questions
}

// New makes a node's Certs.
func New(cfg Config) *Certs {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return &Certs{cfg: cfg, tickets: tickets{secret: cfg.Tickets}}
}
