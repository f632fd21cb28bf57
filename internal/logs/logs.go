// Package logs keeps what the steps and the containers of deployments write on a node, for as long as the settings say,
// and reads it together with what the other nodes have.
//
// Containers' output is masked here, when it is read and before it is kept; steps mask their own. Everything is safe for
// concurrent use, by one process per directory.
package logs

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/agent"
	"kontiki/internal/peer"
	"kontiki/inventory"
)

var (
	_ agent.Logs          = (*Logs)(nil)
	_ httpapi.Logs        = (*Logs)(nil)
	_ httpapi.ProjectLogs = (*Logs)(nil)
)

// Config is what the logs take from their node.
type Config struct {
	Node   string // ID
	Dir    string // made with the first log
	State  func() *fsm.State
	Engine func() Engine                                                                      // gives nil without one
	Env    func(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) // opens what containers may write
	Mask   func(values []string) func(text string) string
	Ask    func(ctx context.Context, node string, q peer.Call, out any) error // of another node
	Logger *slog.Logger
}

// Engine has the output of the containers that are there.
type Engine interface {
	Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error)
	OutputOf(ctx context.Context, container string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error
}

// Logs are those of one node, and the way to the other nodes'.
type Logs struct {
	cfg   Config
	masks sync.Map // hide secrets in the output of deployments, by ID
}

// New gives the logs of a node; it touches nothing yet.
func New(cfg Config) *Logs { return &Logs{cfg: cfg} }

// Serve answers other nodes' questions for this node's lines.
func (l *Logs) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /logs/{deployment}", peer.Serve(func(r *http.Request) ([]api.LogLine, error) { return l.read(r.PathValue("deployment")) }))
	mux.HandleFunc("POST /project-logs", peer.Take(1<<20, func(r *http.Request, q httpapi.LogQuery) ([]httpapi.NodeLine, error) {
		return l.own(r.Context(), q)
	}))
}
