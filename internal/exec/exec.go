// Package exec implements exec sessions: commands in running and one-off containers, port forwarding, file transfers and
// database dumps. The node that accepts a session relays it to the node that has the container. Authorization and auditing are up to
// the caller.
package exec

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
	"kontiki/internal/exec/stream"
	"kontiki/internal/peer"
)

// Kind is the kind of a session.
type Kind string

// The values of Kind.
const (
	Exec        Kind = "exec"
	Run         Kind = "run"
	PortForward Kind = "port-forward"
	Upload      Kind = "upload"
	Download    Kind = "download"

	DatabaseShell   Kind = "database-shell"
	DatabaseDump    Kind = "database-dump"
	DatabaseImport  Kind = "database-import"
	DatabaseInspect Kind = "database-inspect"
)

// Request describes a session.
type Request struct {
	Kind     Kind
	Workload *fsm.Deployment
	Node     string
	Port     int

	selected *fsm.Project // the project when Select chose the node; it has the generations of the volumes that a Run mounts
}

// Config configures a Service.
type Config struct {
	Node   string
	State  func() *fsm.State
	Engine engine.Exec // nil if the node has none
	// Env decrypts a deployment's variables.
	Env func(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error)
	// Replicate is snapshotter.Snapshotter.Replicate.
	Replicate func(ctx context.Context, project string, volumes []string) error
	// PrepareRun fetches a workload's image and mounted files if this node lacks them, and returns its decrypted variables.
	PrepareRun func(ctx context.Context, w *fsm.Deployment) (map[string]string, error)
	// Snapshot takes a snapshot that includes a workload's volumes, and returns its number once it is complete.
	Snapshot func(ctx context.Context, w *fsm.Deployment, request fsm.SnapshotCreate) (uint64, error)
	// Inspect starts psql on a temporary copy of a workload's database in a snapshot.
	Inspect func(ctx context.Context, w *fsm.Deployment, snapshot uint64, c api.ExecCommand) (engine.Process, error)
	// LowDisk is groups.Link.LowDisk.
	LowDisk func(context.Context, *fsm.DatabaseGroup) string
	// Switches has a lock for each project, which keeps snapshots from capturing an import's switch.
	Switches *lock.Locks
	// SpoolDir is where uploads are stored until they are complete.
	SpoolDir string
	Peers    peer.Members
	Logger   *slog.Logger
}

// Service runs and relays a node's sessions. It is safe for concurrent use.
type Service struct {
	cfg    Config
	ctx    context.Context // done once the node is stopping
	cancel context.CancelCauseFunc

	mu       sync.Mutex // held to add a session
	sessions sync.WaitGroup
	imports  sync.Map // has the IDs of the workloads that a dump is being imported into
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// Importing reports whether a dump is being imported into a workload's database.
func (s *Service) Importing(workload string) bool {
	_, running := s.imports.Load(workload)
	return running
}

// Close ends all sessions, and waits until their commands have ended.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel(errs.New(errs.Unavailable, "the session was closed because node %s is stopping", s.cfg.Node).WithHint("run the command again"))
	s.mu.Unlock()
	s.sessions.Wait()
}

const (
	dialTimeout = 5 * time.Second
	// closeGrace is how long a client has to read the reason why its session was closed.
	closeGrace = 2 * time.Second
)

// Open runs a session. Once the container's node is known to be reachable, it calls accept to get the client's
// connection. Open returns only the errors that occur up to that point; later errors are sent to the client. If ctx is
// cancelled, the session ends and the client receives the cause.
func (s *Service) Open(ctx context.Context, r Request, accept func() (*stream.Conn, error)) error {
	s.mu.Lock()
	if s.ctx.Err() != nil {
		s.mu.Unlock()
		return context.Cause(s.ctx)
	}
	s.sessions.Add(1)
	s.mu.Unlock()
	defer s.sessions.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(context.Cause(s.ctx)) })()

	var upstream *stream.Conn
	if r.Node != s.cfg.Node {
		var err error
		if upstream, err = s.dial(ctx, r); err != nil {
			return err
		}
		defer upstream.Close()
	}
	client, err := accept()
	if err != nil {
		return err
	}
	defer client.Close()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeGrace, client.Close) })()
	if upstream != nil {
		relay(ctx, client, upstream, r.Node)
	} else {
		s.run(ctx, client, r)
	}
	return nil
}

func (s *Service) dial(ctx context.Context, r Request) (*stream.Conn, error) {
	base, err := s.cfg.Peers.URL(r.Node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	query := url.Values{"kind": {string(r.Kind)}, "port": {strconv.Itoa(r.Port)}}
	conn, err := stream.Dial(ctx, s.cfg.Peers.Client.HTTP, base+"/exec/"+r.Workload.ID+"?"+query.Encode())
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot reach the container on node %s: %w", r.Node, err).WithHint("check the node with kontiki peers, or select another replica")
	}
	return conn, nil
}

// Serve registers the handler for sessions that other nodes relay.
func (s *Service) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /exec/{deployment}", func(w http.ResponseWriter, req *http.Request) {
		r := Request{Kind: Kind(req.FormValue("kind")), Workload: s.cfg.State().Deployment(req.PathValue("deployment")), Node: s.cfg.Node}
		r.Port, _ = strconv.Atoi(req.FormValue("port")) // the relaying node has validated it
		if r.Workload == nil {
			peer.Refuse(w, errs.New(errs.NotFound, "deployment not found"))
			return
		}
		responded := false
		err := s.Open(req.Context(), r, func() (*stream.Conn, error) {
			responded = true
			return stream.Accept(w, req)
		})
		if err != nil && !responded {
			peer.Refuse(w, err)
		}
	})
}

// relay forwards messages in both directions until the client has closed its connection.
func relay(ctx context.Context, client, upstream *stream.Conn, node string) {
	defer context.AfterFunc(ctx, upstream.Close)()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_ = client.Forward(upstream) // the other direction reports the error
		upstream.Close()
		// Read until the client closes the connection. Closing it with unread data would reset it, and the client could
		// lose the last messages.
		for err := error(nil); err == nil; {
			_, err = client.Read()
		}
		client.Close()
	}()
	err := upstream.Forward(client)
	upstream.Close() // the other direction may be blocked on it
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else {
		err = errs.New(errs.Unavailable, "lost the connection to node %s: %w", node, err).WithHint("check the node with kontiki peers")
	}
	// Report the error. If the session ended normally, the client already has an exit message and ignores this one.
	_ = client.Send(api.ExecMessage{Type: api.ExecExit, Error: errs.From(err)})
	<-closed
}
