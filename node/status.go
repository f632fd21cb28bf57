package node

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/internal/upgrade"
	"kontiki/pki"
)

// standingAnswer is the response to GET /standing, which earlier versions do not serve.
type standingAnswer struct {
	Version string            `json:"version"`
	Unready string            `json:"unready,omitempty"`
	Group   api.ClusterStatus `json:"group"`
}

func (n *Node) answerStanding(r *http.Request) (standingAnswer, error) {
	out := standingAnswer{Version: Version, Group: n.clusterStatus(r.Context(), 500*time.Millisecond)}
	if err := n.Ready(); err != nil {
		out.Unready = err.Error()
	}
	return out, nil
}

// Look returns the status of the node that owns dataDir, and changes nothing. If the node is unreachable, Look reads
// its log and queries the other nodes; the node must not be started in the meantime.
func Look(ctx context.Context, dataDir string) (upgrade.NodeStatus, error) {
	v, err := visit(dataDir)
	if err != nil {
		return upgrade.NodeStatus{}, err
	}
	defer v.HTTP.CloseIdleConnections()
	out, err := v.running(ctx)
	if err != nil {
		out.Unready = err.Error()
		err = v.offline(ctx, &out)
	}
	return out, err
}

// Ask queries the node that owns dataDir, using the keys stored there. It fails with errs.Unavailable if the node is
// unreachable.
func Ask(ctx context.Context, dataDir string) (upgrade.NodeStatus, error) {
	v, err := visit(dataDir)
	if err != nil {
		return upgrade.NodeStatus{}, err
	}
	defer v.HTTP.CloseIdleConnections()
	return v.running(ctx)
}

// visitor is a peer client that authenticates with the keys in a node's data directory.
type visitor struct {
	peer.Client
	cfg Config
	id  Identity
}

func visit(dataDir string) (v visitor, err error) {
	if v.id, err = LoadIdentity(dataDir); err != nil {
		return v, err
	}
	v.cfg = Config{DataDir: dataDir}.from(v.id)
	keys, err := pki.Load(v.cfg.path("tls"))
	if err != nil {
		return v, fmt.Errorf("load the node's keys: %w", err)
	}
	v.HTTP = cluster.Visitor(keys, peer.Timeout)
	return v, nil
}

func (v visitor) running(ctx context.Context) (upgrade.NodeStatus, error) {
	out := upgrade.NodeStatus{Cluster: v.id.ClusterID, Node: v.id.NodeID}
	self := cluster.Member{ID: v.id.NodeID, Addr: v.id.clusterAddr()}
	var status cluster.Status
	if err := v.ask(ctx, self, "/cluster/status", &status); err != nil {
		return out, err
	}
	out.Process, out.MaxLevel, out.Ready = status.Process, max(status.Level, fsm.Level1), status.Ready
	var said standingAnswer
	switch err := v.ask(ctx, self, "/standing", &said); {
	case err == nil:
		out.Version, out.Unready, out.ClusterStatus, out.Level = said.Version, said.Unready, said.Group, said.Group.Upgrade.Level
	case errs.CodeOf(err) != errs.NotFound:
		out.Unready = err.Error()
	case status.Leader == "": // an earlier version
		out.Unready = "it has no leader"
	}
	out.Mirror = v.mirror(ctx, out.ClusterStatus)
	return out, nil
}

func (v visitor) ask(ctx context.Context, m cluster.Member, path string, out any) error {
	return v.Ask(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Path: path, Within: peer.Timeout}, out)
}

// offline fills in the status of a stopped node from its log and from the other nodes.
func (v visitor) offline(ctx context.Context, out *upgrade.NodeStatus) error {
	machine, cfg, id := fsm.New(), v.cfg, v.id
	if _, err := cluster.Review(cluster.Config{NodeID: id.NodeID, ClusterID: id.ClusterID, Dir: cfg.path("raft"), Expect: id.Started, Machine: machine, Logger: cfg.Logger}); err != nil {
		return err
	}
	s := machine.State()
	out.Level = s.Level()
	for other := range s.Nodes() {
		out.ClusterStatus.Peers = append(out.ClusterStatus.Peers, api.Peer{Node: *other})
	}
	out.ClusterStatus.ID, out.ClusterStatus.Upgrade.Level = id.ClusterID, out.Level
	for other := range s.Nodes() {
		var said standingAnswer
		if other.ID == id.NodeID || v.ask(ctx, cluster.Member{ID: other.ID, Addr: other.ClusterAddr}, "/standing", &said) != nil {
			continue
		}
		out.ClusterStatus, out.Level = said.Group, max(out.Level, said.Group.Upgrade.Level)
		out.Mirror = v.mirror(ctx, out.ClusterStatus)
		break
	}
	return nil
}

// mirror returns the mirror's status, or nil if the leader is unreachable.
func (v visitor) mirror(ctx context.Context, group api.ClusterStatus) *api.MirrorStatus {
	for _, p := range group.Peers {
		var said api.LeaderStatus
		if p.ID == group.Leader && v.ask(ctx, cluster.Member{ID: p.ID, Addr: p.ClusterAddr}, "/reconcile/status", &said) == nil {
			if said.Mirror == nil {
				return &api.MirrorStatus{State: api.MirrorOff}
			}
			return said.Mirror
		}
	}
	return nil
}
