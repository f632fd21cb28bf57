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
	"kontiki/internal/peer"
	"kontiki/pki"
)

// Admit takes in a node that shows a good join token: the token is used up and the node recorded in one log entry, then
// its certificate is made here.
func (n *Node) Admit(ctx context.Context, r api.JoinRequest) (api.JoinAnswer, error) {
	fingerprint, secret, err := pki.ParseJoinToken(r.Token)
	if err != nil {
		return api.JoinAnswer{}, err
	}
	if !n.knowsAuthority(fingerprint) {
		return api.JoinAnswer{}, errs.New(errs.JoinToken, "the join token belongs to another cluster").WithHint("make one here with: kontiki token join")
	}
	if r.Node.ClusterAddr == "" || len(r.CSR) == 0 {
		return api.JoinAnswer{}, errs.New(errs.Invalid, "the request has no addresses or no certificate request of the joining node").WithField("node")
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

// hostsOf gives the hosts of the addresses, for the certificate.
func hostsOf(addrs ...string) []string {
	var out []string
	for _, a := range addrs {
		if host, _, err := net.SplitHostPort(a); err == nil && host != "" {
			out = append(out, host)
		}
	}
	return out
}

// CheckRemoval refuses the removal of a node that the group could not do without.
func (n *Node) CheckRemoval(id string) error { return n.cluster.CheckRemoval(id) }

// fieldRecovery marks the error for a node that a recovery removed.
const fieldRecovery = "recovery"

// authorize is asked for every connection between nodes: who was removed stays outside.
func (n *Node) authorize(nodeID string) error {
	// A recovered node applies its removals only once it leads. Until then, a leader among the old nodes could overwrite its log.
	if n.fence.Removed(nodeID) {
		return errs.New(errs.RemovedPeer, "node %q was removed from this cluster by kontiki recover", nodeID).WithField(fieldRecovery).
			WithHint("save any data you need from its containers, remove them with `%s`, then join under a new ID, on an empty data directory",
				CleanupLine(n.identity.ClusterID, nodeID))
	}
	if n.fsm.State().Removed(nodeID) {
		return errs.New(errs.RemovedPeer, "node %q was removed from this cluster", nodeID).WithHint("join under a new ID, on an empty data directory")
	}
	return nil
}

// known refuses a request of a node that was removed after it had connected.
func (n *Node) known(r *http.Request) error {
	if r.TLS == nil {
		return errs.New(errs.Unauthorized, "this path is only for other nodes, with their certificates")
	}
	if n.gaveUp.Load() && !n.bundle().Signed(*r.TLS) { // the connection is older than that
		return errs.New(errs.Unauthorized, "the certificate of node %q is of an authority that this cluster has given up", pki.NodeID(*r.TLS))
	}
	return n.authorize(pki.NodeID(*r.TLS))
}

// lastRequests is for how long a node that was removed may pass on what users ask of it: it has to learn of its removal, and they
// have to go elsewhere.
const lastRequests = 10 * time.Second

// justRemoved reports whether a request is one of the last of a node that was removed a moment ago.
func (n *Node) justRemoved(r *http.Request) bool {
	if r.TLS == nil {
		return false
	}
	for gone := range n.fsm.State().RemovedNodes() {
		if gone.ID == pki.NodeID(*r.TLS) {
			return time.Since(gone.At.Std()).Abs() < lastRequests // not for as long as a clock is ahead
		}
	}
	return false
}

// Status says how the nodes stand in the Raft group; those that do not answer within half a second count as not
// reachable.
func (n *Node) Status(ctx context.Context) (api.ClusterStatus, error) {
	return n.stand(ctx, 500*time.Millisecond), nil
}

// stand is Status for nodes that are given so long to answer.
func (n *Node) stand(ctx context.Context, within time.Duration) api.ClusterStatus {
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

// ask fills in what a node says of itself, and gives it; nil when the node does not answer.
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

// hashes is Hashes for nodes that have so long to answer. It says, too, for how long this node hashed its own state.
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

// answerHash answers another node's question for this node's hash at a checkpoint.
func (n *Node) answerHash(r *http.Request) (string, error) {
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
	if err != nil {
		return "", errs.New(errs.Invalid, "%q is not a log index", r.PathValue("index"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), shortly)
	defer cancel()
	return n.fsm.HashAt(ctx, index)
}
