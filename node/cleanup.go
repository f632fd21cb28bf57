package node

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/internal/backup"
	"kontiki/internal/engine"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/member"
	"kontiki/internal/peer"
	"kontiki/inventory"
	"kontiki/pki"
)

// owner returns the component that lists and removes a node's containers.
func (c Config) owner(clusterID, nodeID string) teardown.Owner {
	return teardown.Owner{ClusterID: clusterID, NodeID: nodeID, DataDir: c.DataDir, Open: openContainerEngine, VolumeCommands: engine.VolumeCommands, Logger: c.Logger}
}

// noteEngine records which Docker engine the node uses, so that its containers can be found for cleanup. hadDocker
// means that the node used an engine before. Older versions did not record that engine's address, so if the node has no
// engine now, the configured address is assumed.
func (n *Node) noteEngine(hadDocker bool) error {
	switch {
	case n.containers != nil:
		return teardown.RecordEngine(n.cfg.DataDir, n.containers.Host(), nil)
	case hadDocker:
		return teardown.RecordEngine(n.cfg.DataDir, "", func() (string, error) { return engineHost(n.cfg.DockerHost) })
	}
	return teardown.RecordEngine(n.cfg.DataDir, "", nil)
}

// removed reports whether the node stopped because it was removed from the cluster. A removal by a cluster recovery does not
// count, so that the node keeps its containers: no replicas were moved off the node, and the operator may still choose to
// keep the old cluster.
func (n *Node) removed(cause error) bool {
	return errs.CodeOf(cause) == errs.RemovedPeer && !member.RemovedByRecovery(cause) || n.fsm.State().Removed(n.ID())
}

// ownedResources returns the containers and volumes that this node owns.
func (n *Node) ownedResources(ctx context.Context) (out teardown.Resources, err error) {
	if n.containers == nil {
		return out, nil
	}
	out.Engine = n.containers.Host()
	out.Belongings, err = n.containers.OwnedResources(ctx)
	return out, err
}

// ownedResourcesOf returns the engine address and the owned containers and volumes of any node.
func (n *Node) ownedResourcesOf(ctx context.Context, id string) (string, inventory.Belongings, error) {
	var out teardown.Resources
	var err error
	if id == n.ID() {
		out, err = n.ownedResources(ctx)
	} else {
		err = n.callPeer(ctx, id, peer.Call{Path: "/belongings"}, &out)
	}
	return out.Engine, out.Belongings, err
}

// CleanupOptions identifies the node whose containers to remove from this machine, without contacting the cluster. Set
// either the data directory or the cluster and node IDs.
type CleanupOptions struct {
	Config            // only DataDir, DockerHost and Logger are used
	ClusterID, NodeID string
}

// OpenCleanup finds the node's resources and changes nothing. It fails with errs.Conflict if the node is running, and
// also fails if an engine is unreachable.
func OpenCleanup(ctx context.Context, o CleanupOptions) (*teardown.Cleanup, error) {
	o.Config = o.Config.withDefaults()
	hosts := []string{o.DockerHost}
	if o.DataDir != "" {
		used, err := o.identify()
		if err != nil {
			return nil, err
		}
		if o.DockerHost == "" {
			hosts = used
		}
	}
	if o.ClusterID == "" || o.NodeID == "" {
		return nil, errs.New(errs.Invalid, "cannot determine which node to clean up").
			WithHint("pass the node's data directory with --data; if the directory no longer exists, pass --cluster and --node as printed by kontiki peers remove")
	}
	return o.owner(o.ClusterID, o.NodeID).OpenCleanup(ctx, hosts)
}

// FormerResources returns what the nodes of a backup have left on this machine's engine, by node. A restored cluster uses none of it.
func FormerResources(ctx context.Context, cfg Config, m backup.Manifest) (map[string]inventory.Belongings, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	found := map[string]inventory.Belongings{}
	for _, id := range m.Nodes {
		c, err := OpenCleanup(ctx, CleanupOptions{DockerHost: cfg.DockerHost, Logger: cfg.Logger, ClusterID: m.Cluster, NodeID: id})
		if err != nil {
			return found, err
		}
		for _, r := range c.Found {
			found[id] = r.Belongings
		}
		_ = c.Close() // it has only read
	}
	return found, nil
}

// CheckNoVolumes returns an error if this machine's engine has volumes of a node that is about to be restored with the same ID. They
// are from an earlier restore, or from a node that joined after the backup, and the restore would replace their data.
// It ignores an unreachable engine, which the machine may not have yet; FormerResources then fails too.
func CheckNoVolumes(ctx context.Context, cfg Config, cluster, id string) error {
	found, _ := FormerResources(ctx, cfg, backup.Manifest{Cluster: cluster, Nodes: []string{id}})
	if len(found[id].Volumes) == 0 {
		return nil
	}
	v, cleanup := found[id].Volumes[0], teardown.CleanupLine(cluster, id)
	if cfg.DockerHost != "" {
		cleanup += " --docker-host " + cfg.DockerHost
	}
	return errs.New(errs.Conflict, "this machine has volumes of a node with the ID %q, such as %s of project %s, which may be newer than the backup", id, v.Name, v.Project).
		WithField("node").WithHint("choose another ID with --node. If that node no longer runs on this machine, and you do not need its data, delete it: %s --volumes", cleanup)
}

// identify sets the IDs from the data directory and returns the engines that the node has used.
func (o *CleanupOptions) identify() ([]string, error) {
	id, err := LoadIdentity(o.DataDir)
	if err != nil {
		return nil, err
	}
	if o.NodeID != "" && o.NodeID != id.NodeID || o.ClusterID != "" && o.ClusterID != id.ClusterID {
		return nil, errs.New(errs.IdentityMismatch, "--node or --cluster does not match: %s is the data directory of node %q of cluster %s", o.DataDir, id.NodeID, id.ClusterID).
			WithHint("pass either --data, or --cluster and --node, but not both")
	}
	o.ClusterID, o.NodeID = id.ClusterID, id.NodeID
	// Refuse if the node is running. If its keys cannot be loaded, it cannot be running, so skip the check.
	if keys, err := pki.Load(o.path("tls")); err == nil && member.CheckDuplicateAt(id.NodeID, id.clusterAddr(), keys) != nil {
		return nil, errs.New(errs.Conflict, "cannot remove the containers: node %q is still running and would restart them", id.NodeID).
			WithHint("stop the node first; to remove it from the cluster: kontiki peers remove %s", id.NodeID)
	}
	used, err := teardown.LoadHistory(o.DataDir)
	// Older versions did not record the engine. If such a node used Docker, include used.Host even though it is empty.
	if used.Host != "" || id.Docker && len(used.Former) == 0 {
		return append(used.Former, used.Host), err
	}
	return used.Former, err
}
