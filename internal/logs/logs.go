// Package logs stores the step logs and container output of deployments on a node for the configured retention, and
// merges them with those of other nodes.
//
// This package masks secrets in container output, both when the output is read and before it is stored. Deployment
// steps mask their own output. The package is safe for concurrent use by one process per directory.
package logs

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/inventory"
)

// Config holds the dependencies of Logs.
type Config struct {
	Node     string // this node's ID
	Dir      string // log directory, created with the first log
	State    func() *fsm.State
	Engine   func() Engine                                                                      // returns nil if the node has no engine
	Env      func(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) // decrypts the variables to mask
	Mask     func(values []string) func(text string) string
	CallPeer func(ctx context.Context, node string, q peer.Call, out any) error // calls another node
	Logger   *slog.Logger
}

// Engine provides the output of existing containers.
type Engine interface {
	Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error)
	ReadOutput(ctx context.Context, container string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error
}

// Logs stores one node's logs and reads those of other nodes.
type Logs struct {
	cfg   Config
	masks sync.Map // secret masks by deployment ID
}

// New returns the Logs for a node. It does not access the disk.
func New(cfg Config) *Logs { return &Logs{cfg: cfg} }

// Serve registers the handlers through which other nodes read this node's logs.
func (l *Logs) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /logs/{deployment}", peer.Serve(func(r *http.Request) ([]api.LogLine, error) { return l.read(r.PathValue("deployment")) }))
	mux.HandleFunc("POST /project-logs", peer.Take(1<<20, func(r *http.Request, q Query) ([]NodeLine, error) {
		return l.own(r.Context(), q)
	}))
}
