package node

import (
	"context"
	"fmt"
	"io"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/backup/create"
	"kontiki/internal/build"
	"kontiki/internal/certs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/ingress"
	"kontiki/internal/leader"
	"kontiki/internal/member"
	"kontiki/internal/member/statecheck"
	"kontiki/internal/monitor"
	"kontiki/internal/monitor/profile"
	"kontiki/internal/reconcile"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
)

// replica implements httpapi.Deps.Replica.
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

// StoreDelta is like StoreUpload for an archive that is sent as a delta.
func (n *Node) StoreDelta(ctx context.Context, delta io.Reader, bases []string, limit int64) (httpapi.Stored, error) {
	held, err := n.blobs.PutDelta(ctx, delta, bases, min(limit, source.DefaultLimits.TarBytes()))
	return httpapi.Stored{Digest: held.Digest, Size: held.Size, Nodes: held.Nodes}, err
}

// Chunks lists this node's chunks of the given archives.
func (n *Node) Chunks(digests []string) (api.Chunks, error) {
	set, err := n.blobs.Local.Chunks(digests...)
	return api.Chunks{Sums: set.Encode()}, err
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

// Audit returns the newest audit records, newest first.
func (n *Node) Audit(most int) []fsm.Audit { return n.fsm.Audit(most) }

// apiOperations returns the API's dependencies for cluster administration.
func (n *Node) apiOperations(in *ingress.Ingress) httpapi.Operations {
	return httpapi.Operations{Monitor: n.leader, SetLogLevel: n.logLevel.Set, Usage: n.usageOf, Traffic: n.trafficOf, CheckDNS: certs.CheckDNS, Elsewhere: leader.DrainTargets,
		Profile: profile.Recorder{Node: n.ID(), Peers: n.peers()}.Record, Backup: n.backupCreator.Backup, Authority: n.ca.Status, ReplaceAuthority: n.ca.Replace,
		CheckRecipients: create.CheckRecipients, Metrics: n.metrics, Mirror: n.apiMirror(),
		Imports: n.apiImports(), Replication: n.groupLink, VolumeData: volumeData{n.staging}, VolumeArchives: n.snapshots, WALArchive: n.archive, VolumeReader: n.trash(), OwnedResources: n.ownedResourcesOf, CleanupLine: teardown.CleanupLine,
		Ingress: func() monitor.IngressStats { return monitor.IngressStats(in.Stats()) }, Raft: func() monitor.RaftStats {
			_, _, term := n.cluster.Leader()
			stats := n.cluster.Stats()
			return monitor.RaftStats{Term: term, Commit: n.readiness.Committed(), Applied: n.fsm.Applied(), Stalled: stats.DiskStalled, Changes: stats.LeaderChanges}
		}}
}

// members implements httpapi.Deps.Members.
type members struct {
	*member.Admission
	*member.Group
	*statecheck.Checker
}

// Ready returns nil if the node knows a leader and has caught up, and otherwise the reason why it should not receive
// writes.
func (n *Node) Ready() error { return n.readiness.Ready() }

// Serves returns nil if the node can serve user traffic, and otherwise the reason why it cannot.
func (n *Node) Serves() error { return n.readiness.Serves() }

// Leader returns the known leader and how stale the local state may be.
func (n *Node) Leader() (string, time.Duration) { return n.readiness.Leader() }

// apiApps returns the API's dependencies for git and image sources, containers and secrets.
func (n *Node) apiApps() httpapi.Apps {
	return httpapi.Apps{Secrets: n.secrets, ProjectLogs: n.logs, Exec: n.exec, Channels: n.notify, Fingerprint: n.Fingerprint,
		NormalizeImage: engine.NormalizeImage, CheckGit: build.CheckGit, BranchHead: n.branchHead, Collectable: reconcile.Collectable,
		Unneeded: reconcile.Unneeded, Obtainable: n.images.CheckAvailable, ReadSource: n.readSource}
}

// readSource implements httpapi.Apps.ReadSource.
func (n *Node) readSource(ctx context.Context, src fsm.Source, names ...string) (source.Texts, error) {
	if err := n.blobs.Ensure(ctx, src.Digest); err != nil {
		return source.Texts{}, fmt.Errorf("failed to fetch the source archive: %w", err)
	}
	f, err := n.blobs.Open(src.Digest)
	if err != nil {
		return source.Texts{}, fmt.Errorf("failed to open the source archive: %w", err)
	}
	defer f.Close()
	return source.ReadTexts(ctx, f, source.Format(src.Format), names...)
}

// branchHead implements httpapi.Apps.BranchHead.
func (n *Node) branchHead(ctx context.Context, project string, g fsm.Git) (head string, err error) {
	state, c := n.fsm.State(), credential.Credential{}
	if known := state.Credential(g.Credential); known != nil && known.Serves(project) {
		if c, err = n.secrets.Credential(ctx, g.Credential); err != nil {
			return "", err
		}
	}
	return build.BranchHead(ctx, g, c, state.Settings().Sources)
}
