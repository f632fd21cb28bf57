package httpapi

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/deadline"
	"kontiki/internal/monitor"
)

// Replica is the node's replica of the state, and the way to change it.
type Replica interface {
	// State gives a view of what is committed here.
	State() *fsm.State
	// Changed gives a channel that is closed when the next entry has been applied.
	Changed() <-chan struct{}
	// Wait returns when the entry at index has been applied here, or with the context's error.
	Wait(ctx context.Context, index uint64) error
	// Propose commits a command through the leader, whichever node that is, and answers as cluster.Cluster.Propose does.
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// ReadIndex gives an index at which everything acknowledged before the call is applied; errs.NoLeader.
	ReadIndex(ctx context.Context) (uint64, error)
}

// Stored is an upload that a majority of the nodes has.
type Stored struct {
	Digest string // sha256:<hex>
	Size   int64
	Nodes  []string // those that have it
}

// Uploads takes what users upload.
type Uploads interface {
	// StoreUpload returns when the content is on a majority of the nodes; errs.TooLarge over limit bytes.
	StoreUpload(ctx context.Context, body io.Reader, limit int64) (Stored, error)
	// CheckHead refuses content that cannot be an archive by its first HeadSize bytes, or fewer when that is all there
	// are; errs.InvalidArchive. What it lets pass DetectFormat may still refuse.
	CheckHead(head []byte, contentType string) error
	// DetectFormat tells the format of a stored archive; errs.InvalidArchive when it is none.
	DetectFormat(ctx context.Context, digest, contentType string) (string, error)
}

// Members is the Raft group.
type Members interface {
	// Admit takes in a node with a join token; errs.JoinToken, errs.RemovedPeer, errs.IdentityMismatch.
	Admit(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error)
	// CheckRemoval refuses the removal of a node that the group could not do without; errs.QuorumLoss.
	CheckRemoval(id string) error
	// Status says how the nodes stand in the group.
	Status(ctx context.Context) (api.ClusterStatus, error)
	// Hashes gives the nodes' state hashes at one index.
	Hashes(ctx context.Context) (api.Hashes, error)
}

// Logs gives what the steps of a deployment have written, of all nodes, oldest line first.
type Logs interface {
	Logs(ctx context.Context, deployment string) ([]api.LogLine, error)
}

// Node is the node that answers.
type Node interface {
	ID() string
	Version() string
	// Ready says why the node should get no writes: nil when it knows a leader and has caught up.
	Ready() error
	// Serves says why users should go to other nodes: nil when this one serves what is deployed, with a leader or without.
	Serves() error
	// Leader gives the ID of the leader as this node knows it ("" for none) and how long ago it heard of one, or had
	// all that was committed when it does not keep up.
	Leader() (id string, ago time.Duration)
	// Audit gives the newest n audit records, newest first.
	Audit(n int) []fsm.Audit
}

// Deps is what the API is made of.
type Deps struct {
	Replica Replica
	Uploads Uploads
	Members Members
	Logs    Logs
	Node    Node
	// JoinToken puts a secret into the form that a joiner is given.
	JoinToken func(secret string) string
	// Renew returns when this node has everything that was committed when it was called; errs.NoLeader, at once, or another error
	// when nobody can say what that is. It stands a flood of calls. nil for taking this node's state as it is.
	Renew func(ctx context.Context) error
	// ClientAddress gives the address that a request comes from, behind the proxies that are trusted; nil for the connection's own.
	ClientAddress func(*http.Request) string
	// Ledger notes who uses the API; nil for nobody.
	Ledger *Ledger
	// MaxUpload is the most bytes of an archive; 0 means 512 MiB.
	MaxUpload int64
	// MaxUploads is the most uploads at a time; 0 means 128.
	MaxUploads int
	// MaxStreams is the most streams of events at a time; 0 means 1000.
	MaxStreams int
	// Fencer is nil for a node that is never fenced.
	Fencer Fencer
	// Heartbeat is the pause after which a silent stream shows that it is alive; 0 means 15 s.
	Heartbeat time.Duration
	Logger    *slog.Logger
	Apps
	Operations
}

// Apps is what the API needs for sources that are not uploaded, for containers and for secrets. What of it is nil makes
// the requests that need it fail with errs.Unavailable.
type Apps struct {
	Secrets     Secrets
	ProjectLogs ProjectLogs
	Channels    Channels
	// Fingerprint gives a keyed digest of a request with secrets in it, the same for the life of the cluster and on every
	// node; nil for one keyed with the caller's own token.
	Fingerprint func(content []byte) []byte
	// NormalizeImage gives an image reference in full, such as docker.io/library/nginx:1.27; errs.Invalid.
	NormalizeImage func(reference string) (string, error)
	// CheckGit refuses what must not be cloned under the cluster's rules; errs.Invalid, errs.Policy. It asks nobody, and
	// gives the URL in the form that is kept.
	CheckGit func(url, ref string, rules fsm.SourceRules) (string, error)
	// Collectable says what retention would collect now, each with its reason.
	Collectable func(s *fsm.State) []fsm.DeploymentCollect
	// Unneeded gives the blobs that the leader drops now, by digest.
	Unneeded func(s *fsm.State) []*fsm.Blob
	// Obtainable fails with errs.ImageMissing when no node can get the image of a deployment from an engine or from its
	// registry; nil for not asking.
	Obtainable func(ctx context.Context, d *fsm.Deployment) error
	// LogPause is the pause between two looks for new lines of a project's logs that are followed; 0 means 500 ms.
	LogPause time.Duration
}

// Secrets closes values with the cluster's present key, and opens them. Every method may fail with errs.KeyMissing.
type Secrets interface {
	// SealEnv closes the values of an environment.
	SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error)
	// SealSecret closes one value for a scope, such as credential/<name> or hook/<project>, and OpenSecret opens it for the same one.
	SealSecret(ctx context.Context, scope, value string) (fsm.Sealed, error)
	OpenSecret(ctx context.Context, scope string, sealed fsm.Sealed) (string, error)
	// Rotate makes a new key and seals everything in the state anew with it, on behalf of actor.
	Rotate(ctx context.Context, actor string) (api.SecretsRotated, error)
}

// ProjectLogs reads what single nodes have of a project's logs.
type ProjectLogs interface {
	// ReadLogs gives lines of a project that a node has, at most q.Limit. A stream is what one deployment's containers, or
	// its steps, wrote on the node: a stream's lines come in their order, its times do not go back, and streams are merged
	// by time. It fails with errs.Unavailable when the node does not answer.
	ReadLogs(ctx context.Context, node string, q LogQuery) ([]NodeLine, error)
}

// LogQuery chooses lines of a project's logs on one node.
type LogQuery struct {
	Project    string
	Deployment string            // only of this one; "" for all
	Build      bool              // also what the deployments' steps wrote
	Since      fsm.Time          // for streams that are not in After
	After      map[string]string // by stream, the place of the last line that is known
	Limit      int
}

// NodeLine is a line with its place: a later question for what follows Place in Stream gives the next line. Both are
// the node's own names, of at most 80 bytes.
type NodeLine struct {
	api.LogLine
	Stream, Place string
}

// The limits of a request.
const (
	defaultMaxUpload = 512 << 20
	// HeadSize is how many bytes of an upload are looked at before any of it is stored.
	HeadSize     = 512
	maxJSON      = 1 << 20
	waitForIndex = 5 * time.Second
	waitForWrite = 12 * time.Second
)

// New makes the API's handler.
func New(d Deps) http.Handler {
	if d.MaxUpload == 0 {
		d.MaxUpload = defaultMaxUpload
	}
	if d.MaxUploads == 0 {
		d.MaxUploads = 128
	}
	if d.MaxStreams == 0 {
		d.MaxStreams = 1000
	}
	if d.Heartbeat == 0 {
		d.Heartbeat = 15 * time.Second
	}
	if d.LogPause == 0 {
		d.LogPause = 500 * time.Millisecond
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	if d.Metrics == nil {
		d.Metrics = monitor.NewNodeMetrics()
	}
	s := &server{Deps: d, origin: http.NewCrossOriginProtection(), boot: newBootID(), nodeID: []string{d.Node.ID()}, people: newPeople(d.Fingerprint)}
	s.exporter = s.newExporter()
	return deadline.Handler(s.engine())
}
