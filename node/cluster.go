package node

import (
	"context"
	"fmt"
	"sync"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/carotate"
	"kontiki/internal/engine/teardown"
	"kontiki/internal/ingress"
	"kontiki/internal/member"
	"kontiki/internal/member/readiness"
	"kontiki/internal/member/statecheck"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// openKeys loads the node's certificate and encryption keys, and checks that they and the Raft log belong to this node.
func (n *Node) openKeys() error {
	for _, needed := range []string{"tls", "raft"} {
		if err := disk.CheckAccess(n.cfg.DataDir, needed); err != nil {
			return err
		}
	}
	bundle, err := pki.Load(n.cfg.path("tls"))
	if err != nil {
		return fmt.Errorf("failed to load the node's keys: %w", err)
	}
	if bundle.ID() != n.identity.NodeID || bundle.ClusterID() != n.identity.ClusterID {
		return errs.New(errs.IdentityMismatch, "the keys in %s belong to node %q of cluster %s, but the data directory belongs to node %q", n.cfg.path("tls"),
			bundle.ID(), bundle.ClusterID(), n.identity.NodeID).WithHint("restore the node's original tls directory, or rejoin with a new node ID")
	}
	if err := checkRecovered(n.cfg, n.identity); err != nil {
		return err
	}
	if err := claimLog(n.cfg.path("raft"), n.identity); err != nil {
		return err
	}
	if err := n.openSecrets(bundle); err != nil {
		return err
	}
	n.ca = carotate.New(carotate.Config{Node: n.ID(), Dir: n.cfg.path("tls"), Hosts: hosts(n.cfg), Replica: n.fsm, Propose: n.proposeCommand,
		CatchUp: n.catchUp, Secrets: n.secrets, OnChange: n.useBundle, Logger: n.cfg.Logger}, bundle)
	return nil
}

// bundle returns the node's keys and the CAs that it currently trusts.
func (n *Node) bundle() *pki.Bundle { return n.ca.Bundle() }

// useBundle makes new connections use a renewed certificate.
func (n *Node) useBundle(next *pki.Bundle) error {
	if n.port != nil {
		n.port.Renew(next)
	}
	return n.updateIdentity(func(id *Identity) { id.Fingerprint = next.CA.Fingerprint() })
}

// openCluster checks that no other process runs as this node, then opens the cluster port and the Raft log.
func (n *Node) openCluster(ctx context.Context) (err error) {
	if err := n.ca.RenewAtStart(); err != nil {
		return err
	}
	if n.addresses, err = member.LoadAddressBook(n.cfg.DataDir, n.ID(), n.fsm.State, n.cfg.Peers, n.cfg.Logger); err != nil {
		return err
	}
	addr := n.cfg.advertised(n.cfg.ClusterAddr)
	if err := member.CheckDuplicateAt(n.ID(), n.identity.clusterAddr(), n.bundle()); err != nil {
		return err
	}
	if err := n.addresses.CheckDuplicateAtPeers(ctx, addr, n.bundle()); err != nil {
		return err
	}
	n.gate = &member.Gate{State: n.fsm.State, Fenced: n.fence.Removed, Trusted: n.ca.Trusts,
		CleanupLine: func(node string) string { return teardown.CleanupLine(n.identity.ClusterID, node) }}
	n.port, err = cluster.NewPort(cluster.PortConfig{Bind: n.cfg.ClusterAddr, Advertise: addr, Bundle: n.bundle(),
		Authorize: n.gate.Authorize, AuthorizeRaft: n.fence.AuthorizeRaft, AcceptHTTP: n.gate.MayRelay,
		Elsewhere: n.addresses.Candidates, Wrap: ingress.Coalescing, Logger: n.cfg.Logger})
	if err != nil {
		return err
	}
	n.onClose(func() { n.warn("close the cluster port", n.port.Close()) })
	n.cluster, err = cluster.Open(cluster.Config{NodeID: n.ID(), ClusterID: n.identity.ClusterID, Dir: n.cfg.path("raft"), Expect: n.identity.Started,
		Machine: n.fsm, Network: n.port, Timing: n.cfg.Timing, Synced: n.metrics.Sync, Ready: n.uptime.Duration, Logger: n.cfg.Logger})
	return err
}

// openMembership sets up the components that track this node's and the other members' status.
func (n *Node) openMembership() {
	id, logger := n.identity, n.cfg.Logger
	n.stateCheck = &statecheck.Checker{Node: id.NodeID, Replica: n.fsm, Raft: n.cluster, Peers: n.peers(), Logger: logger,
		Restart: sync.OnceFunc(func() { close(n.resync) })}
	n.readiness = readiness.New(readiness.Config{Node: id.NodeID, DataDir: n.cfg.DataDir, Replica: n.fsm, Raft: n.cluster,
		Listening: n.checkListening, Diverged: n.stateCheck.Diverged, Logger: logger})
	n.group = &member.Group{Node: id.NodeID, ClusterID: id.ClusterID, Replica: n.fsm, Raft: n.cluster, Peers: n.peers(),
		Committed: n.readiness.Committed, Fence: n.fence.Fence, Steady: n.cfg.Steady, Logger: logger}
	n.admission = &member.Admission{Node: id.NodeID, ClusterID: id.ClusterID, Version: Version, Replica: n.fsm, Propose: n.cluster.Propose,
		CatchUp: n.catchUp, Bundle: n.bundle, SecretKeys: n.keys.Keys, Tokens: &member.TokenAges{}}
	n.announcer = &member.Announcer{Node: id.NodeID, Incarnation: id.Incarnation, PreviousAddr: id.clusterAddr(), Book: n.addresses,
		Replica: n.fsm, Raft: n.cluster, Port: n.port, Client: n.peers().Client, SplitFrom: n.fence.SplitFrom,
		CaughtUp: n.readiness.IsCaughtUp, SaveAddrs: n.saveAddresses, Logger: logger}
}

// The following methods are for components that are created before n.cluster is opened, and that use the cluster only once
// the node runs.

func (n *Node) proposeCommand(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return n.cluster.Propose(ctx, cmd)
}

func (n *Node) catchUp(ctx context.Context) error { return n.readiness.CatchUp(ctx) }

func (n *Node) voters() int { return len(n.cluster.Voters()) }

func (n *Node) callPeer(ctx context.Context, id string, q peer.Call, out any) error {
	return n.peers().Do(ctx, id, q, out)
}

// peers returns the client for other members. Their responses are also used to measure clock skew.
func (n *Node) peers() peer.Members {
	return peer.Members{Client: peer.Client{HTTP: n.port.Client(), OnResponse: n.clocks.Record}, Addr: func(id string) (string, bool) {
		if node := n.fsm.State().Node(id); node != nil {
			return node.ClusterAddr, true
		}
		return "", false
	}}
}
