package httpapi

import (
	"context"
	"io"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/monitor"
	"kontiki/inventory"
)

// Operations is what the API needs for those who run the cluster. Requests that need what is nil fail with
// errs.Unavailable.
type Operations struct {
	Monitor Monitor
	// SetLogLevel changes what the named node logs, whichever that is, and gives what is in force there now;
	// errs.Unavailable when the node does not answer.
	SetLogLevel func(ctx context.Context, node string, level api.LogLevel) (api.LogLevel, error)
	// Usage asks a node, which may be this one, what its machine and its containers use: those of a project, or all for "". Earlier
	// versions do not measure: errs.NotFound.
	Usage func(ctx context.Context, node, project string) (api.Usage, error)
	// Elsewhere says which nodes would take up what the node serves if it were drained, by deployment, sorted; none when
	// those that serve it already are enough. It goes by what the leader knows of disks and engines. Without it a plan
	// names only those that serve already.
	Elsewhere func(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string
	// Belongings asks a node what it has on its engine, and gives that engine's address, "" without one. An error says nothing
	// about what it has.
	Belongings func(ctx context.Context, node string) (engine string, has inventory.Belongings, err error)
	// CleanupLine is the command that takes down what a node has on the engine of the machine where it is called.
	CleanupLine func(cluster, node string) string
	// Backup prepares a backup of the cluster and gives what writes it; nil for a node that makes none.
	Backup func(ctx context.Context, in api.Backup) (write func(io.Writer) error, lacks string, err error)
	// VolumeData restores missing volumes; nil for a node that cannot.
	VolumeData VolumeData
	// CheckRecipients refuses keys that no backup can be encrypted for; nil takes any.
	CheckRecipients func(keys []string) error
	// Authority tells of the cluster's certificate authority, and ReplaceAuthority makes a new one, which takes its place at once, on behalf of
	// actor; nil for a node that keeps none.
	Authority        func() api.Authority
	ReplaceAuthority func(ctx context.Context, actor string) error
	// Mirror is what this node can do with the mirror in Postgres; nil when it is not configured with one.
	Mirror Mirror
	// Metrics is what the node counts; nil for one that only the API fills.
	Metrics *monitor.NodeMetrics
	// Ingress gives the counters of the node's ingress; nil leaves them out of the metrics.
	Ingress func() monitor.IngressStats
	// Raft gives this node's place in the log, without asking anybody; nil leaves it out of the metrics.
	Raft func() monitor.RaftStats
}

// Monitor is the leader's account of its work, asked for through any node. Every method fails with errs.NoLeader, or
// with errs.Unavailable when the leader does not answer.
type Monitor interface {
	Status(ctx context.Context) (api.LeaderStatus, error)
	// Trigger makes a full pass: all nodes are asked, and what follows is ordered, or only told with dry.
	Trigger(ctx context.Context, dry bool) (api.Pass, error)
	// Stuck gives the deployments that are stuck now, by the leader's own clock.
	Stuck(ctx context.Context) ([]api.StuckDeployment, error)
}

// Mirror asks the mirror, which the leader writes. Its status is part of the leader's account.
type Mirror interface {
	// Verify compares everything in the mirror with the state, and mends what differs; errs.NoLeader, or the mirror's own.
	Verify(ctx context.Context) (api.MirrorVerification, error)
	// Rebuild writes everything in the mirror anew; errs.NoLeader, or the mirror's own.
	Rebuild(ctx context.Context) (api.MirrorRebuilt, error)
	// Past gives deployments that the mirror has, newest first, at most q.Limit; errs.Unavailable when it does not answer.
	Past(ctx context.Context, q PastQuery) ([]fsm.Deployment, error)
}

// PastQuery chooses deployments in the mirror.
type PastQuery struct {
	ID      string // this one only, with its timeline
	Project string // "" for all
	Before  string // with a lower ID than this; "" for all
	Limit   int
}
