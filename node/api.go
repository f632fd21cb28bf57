package node

import (
	"context"
	"io"
	"time"

	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/source"
)

// replica is the state and the way to change it, as the API sees them.
type replica struct {
	*fsm.FSM
	n *Node
}

func (r replica) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return r.n.cluster.Propose(ctx, cmd)
}

func (r replica) ReadIndex(ctx context.Context) (uint64, error) { return r.n.cluster.ReadIndex(ctx) }

// StoreUpload keeps an uploaded archive here and on others, and returns when a majority has it.
func (n *Node) StoreUpload(ctx context.Context, body io.Reader, limit int64) (httpapi.Stored, error) {
	held, err := n.blobs.keep(ctx, body, limit)
	return httpapi.Stored{Digest: held.Digest, Size: held.Size, Nodes: held.Nodes}, err
}

// CheckHead refuses content that does not begin as an archive does.
func (n *Node) CheckHead(head []byte, contentType string) error {
	format, err := source.DetectHead(head, contentType)
	if has := n.fsm.Level(); err == nil && has < fsm.Level4 && (format == source.TarXz || format == source.TarBzip2) {
		return fsm.UpgradePending(fsm.Level4, has, nil).WithHint("send a tar.gz until all nodes are updated: nodes with an older version cannot read a %s", format)
	}
	return err
}

// DetectFormat tells a stored archive's format by its first bytes.
func (n *Node) DetectFormat(_ context.Context, digest, contentType string) (string, error) {
	f, err := n.blobs.Open(digest)
	if err != nil {
		return "", err
	}
	defer f.Close()
	format, err := source.Detect(f, contentType)
	return string(format), err
}

// ID is the node's ID.
func (n *Node) ID() string { return n.identity.NodeID }

// Version is the version of the node's binary.
func (n *Node) Version() string { return Version }

// Leader gives the leader this node knows, and how old its state may be: how long ago it heard of one or, when it does not keep
// up, had all that was committed.
func (n *Node) Leader() (string, time.Duration) {
	leader, _, _ := n.cluster.Leader()
	ago := n.cluster.LeaderContact()
	if ago < 0 { // none since the start: the state is as old as its last entry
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

// Audit gives the newest audit records, newest first.
func (n *Node) Audit(most int) []fsm.Audit { return n.fsm.Audit(most) }
