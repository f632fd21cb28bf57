package httpapi

import (
	"context"
	"io"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/cluster"
	"kontiki/httpapi/internal/databases"
	"kontiki/httpapi/internal/deployments"
	"kontiki/httpapi/internal/rest"
	"kontiki/httpapi/internal/volumes"
	"kontiki/internal/monitor"
	"kontiki/inventory"
)

// Operations holds the dependencies for cluster administration. A request that needs a nil field fails with
// errs.Unavailable.
type Operations struct {
	Monitor rest.Monitor
	// SetLogLevel sets the log level of any node and returns the level now in effect. It fails with errs.Unavailable if
	// the node is unreachable.
	SetLogLevel func(ctx context.Context, node string, level api.LogLevel) (api.LogLevel, error)
	// Profile records a Go profile of any node. d is the duration of a CPU profile.
	Profile func(ctx context.Context, node, kind string, d time.Duration) ([]byte, error)
	// Usage returns the resource usage of any node and of its containers, limited to one project unless project is "".
	// It fails with errs.NotFound if the node's version does not measure usage.
	Usage func(ctx context.Context, node, project string) (api.Usage, error)
	// Traffic returns any node's history of a project's requests. It fails with errs.NotFound if the node's version keeps none.
	Traffic func(ctx context.Context, node, project string, period api.TrafficRange) (monitor.NodeTraffic, error)
	// CheckDNS returns the records that each domain needs, and whether it resolves to the cluster.
	CheckDNS func(ctx context.Context, s *fsm.State, domains []string) []api.DNSCheck
	// Elsewhere returns, for each deployment, the sorted nodes that would take over if node were drained. The list is
	// empty if the remaining replicas suffice. It uses the leader's knowledge of disks and Docker engines. If Elsewhere
	// is nil, a drain plan lists only the nodes that already serve the deployment.
	Elsewhere func(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string
	// OwnedResources returns the containers and volumes that a node owns, and the address of its Docker engine ("" if it
	// has none). After an error the node may still own resources.
	OwnedResources func(ctx context.Context, node string) (engine string, has inventory.Belongings, err error)
	// CleanupLine returns the command that removes a node's resources from the Docker engine of the machine it is run
	// on.
	CleanupLine func(cluster, node string) string
	// Backup prepares a backup and returns the function that writes it. It is nil if the node cannot create backups.
	Backup func(ctx context.Context, in api.Backup) (write func(io.Writer) error, lacks string, err error)
	// Imports restores projects from backups and imports snapshots from S3.
	Imports volumes.Imports
	// Replication reports on replicated databases. It may be nil.
	Replication rest.Replication
	// VolumeData restores missing volumes. It is nil if the node cannot restore volumes.
	VolumeData volumes.VolumeData
	// VolumeArchives imports and exports volumes. It is nil if the node has no snapshot store.
	VolumeArchives volumes.VolumeArchives
	// WALArchive finds the times to which databases can be recovered. It may be nil.
	WALArchive databases.Archive
	// VolumeReader measures volumes and exports trash entries. It may be nil.
	VolumeReader volumes.VolumeReader
	// CheckRecipients rejects keys that a backup cannot be encrypted to. If nil, all keys are accepted.
	CheckRecipients func(keys []string) error
	// Authority describes the cluster CA. ReplaceAuthority replaces the CA with a new one immediately, and proposes
	// that with commit. Both are nil if the node does not manage a CA.
	Authority        func() api.Authority
	ReplaceAuthority func(ctx context.Context, commit func(fsm.Body) error) error
	// Mirror accesses the PostgreSQL mirror. It is nil if none is configured.
	Mirror Mirror
	// Metrics holds the node's metrics. If nil, the API creates its own.
	Metrics *monitor.NodeMetrics
	// Ingress returns the counters of the node's ingress. If nil, they are omitted from the metrics.
	Ingress func() monitor.IngressStats
	// Raft returns this node's local Raft statistics. If nil, they are omitted from the metrics.
	Raft func() monitor.RaftStats
}

// Mirror accesses the PostgreSQL mirror, which the leader writes. Monitor.Status reports its status.
type Mirror interface {
	cluster.Mirror
	deployments.History
}
