package node

import (
	"context"
	"fmt"
	"net/http"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/member"
	"kontiki/internal/peer"
	"kontiki/internal/upgrade"
	"kontiki/pki"
)

// statusResponse is the response to GET /standing, which earlier versions do not serve.
type statusResponse struct {
	Version string            `json:"version"`
	Unready string            `json:"unready,omitempty"`
	Group   api.ClusterStatus `json:"group"`
}

func (n *Node) serveStatus(r *http.Request) (statusResponse, error) {
	out := statusResponse{Version: Version, Group: n.group.StatusWithin(r.Context(), member.StatusTimeout)}
	if err := n.Ready(); err != nil {
		out.Unready = err.Error()
	}
	return out, nil
}

// Look returns the status of the node that owns dataDir, and changes nothing. If the node is unreachable, Look reads
// its log and queries the other nodes; the node must not be started in the meantime.
func Look(ctx context.Context, dataDir string) (upgrade.NodeStatus, error) {
	lc, err := newLocalClient(dataDir)
	if err != nil {
		return upgrade.NodeStatus{}, err
	}
	defer lc.HTTP.CloseIdleConnections()
	out, err := lc.running(ctx)
	if err != nil {
		out.Unready = err.Error()
		err = lc.offline(ctx, &out)
	}
	return out, err
}

// Ask queries the node that owns dataDir, using the keys stored there. It fails with errs.Unavailable if the node is
// unreachable.
func Ask(ctx context.Context, dataDir string) (upgrade.NodeStatus, error) {
	lc, err := newLocalClient(dataDir)
	if err != nil {
		return upgrade.NodeStatus{}, err
	}
	defer lc.HTTP.CloseIdleConnections()
	return lc.running(ctx)
}

// localClient is a peer client that authenticates with the keys in a node's data directory.
type localClient struct {
	peer.Client
	cfg Config
	id  Identity
}

func newLocalClient(dataDir string) (lc localClient, err error) {
	if lc.id, err = LoadIdentity(dataDir); err != nil {
		return lc, err
	}
	lc.cfg = Config{DataDir: dataDir}.withIdentity(lc.id)
	keys, err := pki.Load(lc.cfg.path("tls"))
	if err != nil {
		return lc, fmt.Errorf("failed to load the node's keys: %w", err)
	}
	lc.HTTP = cluster.Visitor(keys, member.SurveyTimeout) // each request has its own timeout
	return lc, nil
}

func (lc localClient) running(ctx context.Context) (upgrade.NodeStatus, error) {
	out := upgrade.NodeStatus{Cluster: lc.id.ClusterID, Node: lc.id.NodeID}
	self := cluster.Member{ID: lc.id.NodeID, Addr: lc.id.clusterAddr()}
	var status cluster.Status
	if err := lc.queryPeer(ctx, self, "/cluster/status", &status); err != nil {
		return out, err
	}
	out.Process, out.MaxLevel, out.Ready = status.Process, max(status.Level, fsm.Level1), status.Ready
	var response statusResponse
	switch err := lc.queryPeer(ctx, self, "/standing", &response); {
	case err == nil:
		out.Version, out.Unready, out.ClusterStatus, out.Level = response.Version, response.Unready, response.Group, response.Group.Upgrade.Level
	case errs.CodeOf(err) != errs.NotFound:
		out.Unready = err.Error()
	case status.Leader == "": // the node runs an earlier version
		out.Unready = "the node has no leader"
	}
	out.Mirror = lc.mirror(ctx, out.ClusterStatus)
	return out, nil
}

func (lc localClient) queryPeer(ctx context.Context, m cluster.Member, path string, out any) error {
	return lc.Do(ctx, cluster.PeerURL(m.ID, m.Addr, ""), peer.Call{Path: path, Within: peer.Timeout}, out)
}

// offline fills in the status of a stopped node from its log and from the other nodes.
func (lc localClient) offline(ctx context.Context, out *upgrade.NodeStatus) error {
	machine, cfg, id := fsm.New(), lc.cfg, lc.id
	if _, err := cluster.Inspect(cluster.Config{NodeID: id.NodeID, ClusterID: id.ClusterID, Dir: cfg.path("raft"), Expect: id.Started, Machine: machine, Logger: cfg.Logger}); err != nil {
		return err
	}
	s := machine.State()
	out.Level = s.Level()
	for other := range s.Nodes() {
		out.ClusterStatus.Peers = append(out.ClusterStatus.Peers, api.Peer{Node: *other})
	}
	out.ClusterStatus.ID, out.ClusterStatus.Upgrade.Level = id.ClusterID, out.Level
	for other := range s.Nodes() {
		var response statusResponse
		if other.ID == id.NodeID || lc.queryPeer(ctx, cluster.Member{ID: other.ID, Addr: other.ClusterAddr}, "/standing", &response) != nil {
			continue
		}
		out.ClusterStatus, out.Level = response.Group, max(out.Level, response.Group.Upgrade.Level)
		out.Mirror = lc.mirror(ctx, out.ClusterStatus)
		break
	}
	return nil
}

// mirror returns the mirror's status, or nil if the leader is unreachable.
func (lc localClient) mirror(ctx context.Context, group api.ClusterStatus) *api.MirrorStatus {
	for _, p := range group.Peers {
		var response api.LeaderStatus
		if p.ID == group.Leader && lc.queryPeer(ctx, cluster.Member{ID: p.ID, Addr: p.ClusterAddr}, "/reconcile/status", &response) == nil {
			if response.Mirror == nil {
				return &api.MirrorStatus{State: api.MirrorOff}
			}
			return response.Mirror
		}
	}
	return nil
}
