package node

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Admit adds a node that presents a valid join token, and issues its certificate. One log entry both consumes the token
// and records the node.
func (n *Node) Admit(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error) {
	fingerprint, secret, err := pki.ParseJoinToken(r.Token)
	if err != nil {
		return api.JoinAnswer{}, err
	}
	if !n.knowsAuthority(fingerprint) {
		return api.JoinAnswer{}, errs.New(errs.JoinToken, "the join token belongs to another cluster").WithHint("create one in this cluster with: kontiki token join")
	}
	if r.Node.ClusterAddr == "" || len(r.CSR) == 0 {
		return api.JoinAnswer{}, errs.New(errs.Invalid, "the joining node's addresses and certificate signing request are required").WithField("node")
	}
	trusted := n.bundle()
	cert, err := trusted.CA.IssueNode(r.Node.ID, r.CSR, hostsOf(r.Node.ClusterAddr, r.Node.APIAddr))
	if err != nil {
		return api.JoinAnswer{}, errs.New(errs.Invalid, "issue a certificate for node %q: %w", r.Node.ID, err).WithField("csr")
	}
	now, err := n.checkJoinToken(ctx, hexHash(secret))
	if err != nil {
		return api.JoinAnswer{}, err
	}
	if err := n.checkJoinLevel(ctx, max(r.Level, fsm.Level1)); err != nil {
		return api.JoinAnswer{}, err
	}
	body := fsm.NodeJoin{TokenID: hexHash(secret), Node: fsm.Node{ID: r.Node.ID, ClusterAddr: r.Node.ClusterAddr, APIAddr: r.Node.APIAddr,
		IngressAddr: r.Node.IngressAddr, Engine: r.Node.Engine, Version: r.Node.Version, Incarnation: r.Node.Incarnation}}
	cmd := fsm.NewCommand(body, "join:"+r.Node.ID)
	cmd.Time = now
	result, err := n.cluster.Propose(ctx, cmd)
	if err != nil {
		return api.JoinAnswer{}, err
	}
	if err := n.fsm.Wait(ctx, result.Index); err != nil {
		return api.JoinAnswer{}, err
	}
	caCert, caKey := pki.JoinPEM(trusted.Authorities())
	answer := api.JoinAnswer{ClusterID: n.identity.ClusterID, Certificate: cert, CACert: caCert, CAKey: caKey,
		SecretKeys: n.keys.Keys()}
	for peer := range n.fsm.State().Nodes() {
		answer.Nodes = append(answer.Nodes, *peer)
	}
	return answer, nil
}

// hostsOf returns the hosts of the addresses, for use in a certificate.
func hostsOf(addrs ...string) []string {
	var out []string
	for _, a := range addrs {
		if host, _, err := net.SplitHostPort(a); err == nil && host != "" {
			out = append(out, host)
		}
	}
	return out
}

// CheckRemoval returns an error if removing the node would cost the cluster its quorum.
func (n *Node) CheckRemoval(id string) error { return n.cluster.CheckRemoval(id) }

// fieldRecovery marks the error for a node that a recovery removed.
const fieldRecovery = "recovery"

// authorize rejects removed nodes. It is called for every connection between nodes.
func (n *Node) authorize(nodeID string) error {
	// A recovered node applies its removals only once it leads. Until then, a leader among the old nodes could overwrite its log.
	if n.fence.Removed(nodeID) {
		return errs.New(errs.RemovedPeer, "node %q was removed from this cluster by kontiki recover", nodeID).WithField(fieldRecovery).
			WithHint("save any data you need from its containers, remove them with `%s`, then join under a new ID, on an empty data directory",
				teardown.CleanupLine(n.identity.ClusterID, nodeID))
	}
	if n.fsm.State().Removed(nodeID) {
		return errs.New(errs.RemovedPeer, "node %q was removed from this cluster", nodeID).WithHint("join under a new ID, on an empty data directory")
	}
	return nil
}

// known authorises each peer request, because the node may have been removed, or its CA retired, after it connected.
func (n *Node) known(r *http.Request) error {
	if r.TLS == nil {
		return errs.New(errs.Unauthorized, "this path requires a node certificate")
	}
	if n.gaveUp.Load() && !n.bundle().Signed(*r.TLS) { // the connection predates the CA's retirement
		return errs.New(errs.Unauthorized, "the certificate of node %q was issued by a CA that this cluster has retired", pki.NodeID(*r.TLS))
	}
	return n.authorize(pki.NodeID(*r.TLS))
}

// lastRequests is how long a removed node may still relay user requests, while it learns of its removal and its traffic
// moves elsewhere.
const lastRequests = 10 * time.Second

// justRemoved reports whether the request comes from a node that was removed within lastRequests.
func (n *Node) justRemoved(r *http.Request) bool {
	if r.TLS == nil {
		return false
	}
	for gone := range n.fsm.State().RemovedNodes() {
		if gone.ID == pki.NodeID(*r.TLS) {
			return time.Since(gone.At.Std()).Abs() < lastRequests // Abs keeps a fast clock from extending the period
		}
	}
	return false
}

// Status returns the Raft status of all nodes. A node that does not respond within half a second counts as unreachable.
func (n *Node) Status(ctx context.Context) (api.ClusterStatus, error) {
	return n.clusterStatus(ctx, 500*time.Millisecond), nil
}

// clusterStatus is Status with a custom timeout.
func (n *Node) clusterStatus(ctx context.Context, within time.Duration) api.ClusterStatus {
	leader, _, term := n.cluster.Leader()
	s := n.fsm.State()
	out := api.ClusterStatus{ID: n.identity.ClusterID, Node: n.identity.NodeID, Leader: leader, Term: term, Applied: n.fsm.Applied(),
		Commit: n.committed(), Fence: n.fence.Fence()}
	for node := range s.Nodes() {
		out.Peers = append(out.Peers, api.Peer{Node: *node})
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	said := make([]*cluster.Status, len(out.Peers))
	var wg sync.WaitGroup
	for i := range out.Peers {
		wg.Go(func() { said[i] = n.ask(ctx, &out.Peers[i], leader) })
	}
	wg.Wait()
	out.Upgrade = upgrading(s.Level(), out.Peers, said, n.cfg.Steady)
	most := out.Applied
	for _, p := range out.Peers {
		most = max(most, p.MatchIndex)
	}
	for i := range out.Peers {
		out.Peers[i].Lag = most - out.Peers[i].MatchIndex // an unreachable node has confirmed no entry
	}
	return out
}

// ask requests a node's status, copies it into p and returns it. It returns nil if the node is unreachable.
func (n *Node) ask(ctx context.Context, p *api.Peer, leader string) *cluster.Status {
	p.Role = n.roleOf(p.ID, leader)
	var st cluster.Status
	if p.ID == n.identity.NodeID {
		st, p.Reachable = n.cluster.Status(), true
	} else {
		p.Reachable = n.askPeer(ctx, p.ID, peer.Call{Path: "/cluster/status"}, &st) == nil
	}
	p.MatchIndex, p.LogWrite, p.LogStalled = st.Applied, fsm.Millis(st.Write.Milliseconds()), st.Stalled
	p.NoVote = (*api.NoVote)(st.NoVote)
	if !p.Reachable {
		return nil
	}
	return &st
}

func (n *Node) roleOf(id, leader string) string {
	members := n.cluster.Members()
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.ID == id })
	switch {
	case id == leader:
		return api.RoleLeader
	case i >= 0 && members[i].Voter:
		return api.RoleFollower
	}
	return api.RoleLearner
}

// Hashes commits a checkpoint and compares every node's state at it.
func (n *Node) Hashes(ctx context.Context) (api.Hashes, error) {
	h, _, err := n.hashes(ctx, 2*time.Second)
	return h, err
}

// hashes is Hashes with a custom timeout. It also returns the time that this node spent hashing.
func (n *Node) hashes(ctx context.Context, limit time.Duration) (out api.Hashes, hashing time.Duration, err error) {
	r, err := n.cluster.Propose(ctx, fsm.NewCommand(fsm.Checkpoint{}, fsm.NodeActor(n.identity.NodeID)))
	if err != nil {
		return out, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out = api.Hashes{Index: r.Index, Hashes: map[string]string{}, Errors: map[string]string{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range n.fsm.State().Nodes() {
		wg.Go(func() {
			began := time.Now()
			hash, err := n.hashOf(ctx, node, r.Index)
			mu.Lock()
			defer mu.Unlock()
			if node.ID == n.ID() {
				hashing = time.Since(began)
			}
			if err != nil {
				out.Errors[node.ID] = err.Error()
				return
			}
			out.Hashes[node.ID] = hash
		})
	}
	wg.Wait()
	out.Equal = len(out.Errors) == 0
	for _, h := range out.Hashes {
		out.Equal = out.Equal && h == out.Hashes[n.identity.NodeID]
	}
	return out, hashing, nil
}

func (n *Node) hashOf(ctx context.Context, node *fsm.Node, index uint64) (string, error) {
	if node.ID == n.identity.NodeID {
		return n.fsm.HashAt(ctx, index)
	}
	if silent := n.silence()[node.ID]; silent >= compareAgain {
		return "", errs.New(errs.Unavailable, "node %s has been out of contact for %s", node.ID, silent.Round(time.Second))
	}
	var hash string
	return hash, n.askPeer(ctx, node.ID, peer.Call{Path: "/hash/" + strconv.FormatUint(index, 10)}, &hash)
}

// answerHash serves this node's state hash at a checkpoint.
func (n *Node) answerHash(r *http.Request) (string, error) {
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
	if err != nil {
		return "", errs.New(errs.Invalid, "%q is not a log index", r.PathValue("index"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), peer.Timeout)
	defer cancel()
	return n.fsm.HashAt(ctx, index)
}
