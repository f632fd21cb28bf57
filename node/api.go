package node

import (
	"context"
	"io"
	"os"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/build"
	"kontiki/internal/source"
)

// replica implements httpapi.Replica.
type replica struct {
	*fsm.FSM
	n *Node
}

func (r replica) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return r.n.cluster.Propose(ctx, cmd)
}

func (r replica) ReadIndex(ctx context.Context) (uint64, error) { return r.n.cluster.ReadIndex(ctx) }

// StoreUpload stores and replicates an uploaded archive. It returns once a majority of the nodes has it.
func (n *Node) StoreUpload(ctx context.Context, body io.Reader, limit int64) (httpapi.Stored, error) {
	held, err := n.blobs.PutLimited(ctx, body, limit)
	return httpapi.Stored{Digest: held.Digest, Size: held.Size, Nodes: held.Nodes}, err
}

// CheckHead rejects content that does not start like an archive.
func (n *Node) CheckHead(head []byte, contentType string) error {
	return build.CheckHead(head, contentType, n.fsm.Level())
}

// DetectFormat detects a stored archive's format from its first bytes.
func (n *Node) DetectFormat(_ context.Context, digest, contentType string) (string, error) {
	f, err := n.blobs.Open(digest)
	if err != nil {
		return "", err
	}
	defer f.Close()
	format, err := source.Detect(f, contentType)
	return string(format), err
}

// ID returns the node's ID.
func (n *Node) ID() string { return n.identity.NodeID }

// Version returns the version of the node's binary.
func (n *Node) Version() string { return Version }

// Leader returns the known leader and how stale the local state may be: the time since the last contact with a leader
// or, if the node is lagging, since it was last up to date.
func (n *Node) Leader() (string, time.Duration) {
	leader, _, _ := n.cluster.Leader()
	ago := n.cluster.LeaderContact()
	if ago < 0 { // no contact since startup: the state is as old as its last entry
		ago = time.Since(n.began)
		if last := n.fsm.State().LogTime; last != 0 {
			ago = max(ago, time.Since(last.Std()))
		}
	}
	if since := n.pace.behind.Load(); since != nil {
		ago = max(ago, time.Since(*since))
	}
	return leader, ago
}

// Audit returns the newest audit records, newest first.
func (n *Node) Audit(most int) []fsm.Audit { return n.fsm.Audit(most) }

// CheckArchive validates an archive before it is uploaded; see build.CheckArchive.
func CheckArchive(ctx context.Context, archive *os.File, in api.Deploy) error {
	return build.CheckArchive(ctx, archive, in)
}
