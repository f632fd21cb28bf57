package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"kontiki/fsm"
	"kontiki/httpapi/internal/cluster"
	"kontiki/httpapi/internal/deployments"
	"kontiki/httpapi/internal/monitoring"
	"kontiki/httpapi/internal/projects"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/source"
)

// Types that the node's implementations of the dependencies use.
type (
	Stored    = deployments.Stored
	PastQuery = deployments.PastQuery
)

// Deps holds the API's dependencies and limits.
type Deps struct {
	Replica rest.Replica
	Uploads deployments.Uploads
	Members rest.Members
	Logs    deployments.Logs
	Node    rest.Node
	// JoinToken formats a secret as a join token.
	JoinToken func(secret string) string
	// Renew is a read barrier: it returns once this node has applied everything that was committed before the call. It
	// fails at once with errs.NoLeader if there is no leader, or with another error if the commit index cannot be
	// obtained. It is safe to call at a high rate. If nil, the local state is used as it is.
	Renew func(ctx context.Context) error
	// AwaitReplay returns nil once the node has replayed its log after a start, or an error if that takes too long. It may be nil.
	AwaitReplay func(ctx context.Context) error
	// Current reports whether the local state is known to be at most a few seconds old. If it is not, a write catches up before it checks
	// its token again. If nil, there is no second check.
	Current func() bool
	// ClientAddress returns the client's address, taking trusted proxies into account. If nil, the connection's remote
	// address is used.
	ClientAddress func(*http.Request) string
	// Ledger records token use and denied requests. It may be nil.
	Ledger *Ledger
	// MaxUpload is the maximum size of an archive in bytes; 0 means 512 MiB.
	MaxUpload int64
	// MaxUploads is the maximum number of concurrent uploads; 0 means 128.
	MaxUploads int
	// MaxStreams is the maximum number of concurrent event streams; 0 means 1000.
	MaxStreams int
	// Fencer is nil for a node that is never fenced.
	Fencer cluster.Fencer
	// Heartbeat is the keep-alive interval of an idle stream; 0 means 15 s.
	Heartbeat time.Duration
	Logger    *slog.Logger
	Apps
	Operations
}

// Apps holds the dependencies for git and image sources, containers and secrets. A request that needs a nil field fails
// with errs.Unavailable.
type Apps struct {
	Secrets     rest.Secrets
	ProjectLogs projects.ProjectLogs
	Channels    monitoring.Channels
	Exec        projects.ExecSessions
	// Fingerprint returns a keyed digest of a request that contains secrets. The key is the same on every node and
	// never changes. If nil, the caller's token is used as the key.
	Fingerprint func(content []byte) []byte
	// NormalizeImage returns the fully qualified image reference, such as docker.io/library/nginx:1.27, or
	// errs.Invalid.
	NormalizeImage func(reference string) (string, error)
	// CheckGit validates a repository against the cluster's source rules, without network access, and returns the URL
	// to store. It can fail with errs.Invalid or errs.Policy.
	CheckGit func(url, ref string, rules fsm.SourceRules) (string, error)
	// BranchHead asks a project's repository for the commit of the branch g.Ref, which is "" if there is no such branch.
	// If nil, pushes are deployed in the order of their arrival.
	BranchHead func(ctx context.Context, project string, g fsm.Git) (string, error)
	// Collectable returns the deployments that retention would collect now, each with its reason.
	Collectable func(s *fsm.State) []fsm.DeploymentCollect
	// Unneeded returns the blobs that the leader would delete now, sorted by digest.
	Unneeded func(s *fsm.State) []*fsm.Blob
	// Obtainable fails with errs.ImageMissing if no node can get the deployment's image from a Docker engine or its
	// registry. If nil, the check is skipped.
	Obtainable func(ctx context.Context, d *fsm.Deployment) error
	// ReadSource returns the project file and the named files of a stored source archive.
	ReadSource func(ctx context.Context, src fsm.Source, names ...string) (source.Texts, error)
	// LogPause is the polling interval when following a project's logs; 0 means 500 ms.
	LogPause time.Duration
}
