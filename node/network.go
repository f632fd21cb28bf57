package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"kontiki/client"
	"kontiki/internal/ingress"
	"kontiki/internal/network"
)

// networkDir is the directory that is shared with the node's network containers. It holds the WireGuard key, which backups
// do not include.
const networkDir = "network"

// AwaitNetworkRemoval waits until the running node with the given data directory has removed its network containers and
// firewall rules. The node removes them once no project uses them.
func AwaitNetworkRemoval(ctx context.Context, dataDir string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return client.Await(ctx, "the removal of the project network", func(context.Context) (bool, error) {
		_, err := os.Stat(filepath.Join(dataDir, networkDir, network.KeyFile)) // the key file is removed last
		return errors.Is(err, fs.ErrNotExist), nil
	})
}

// AwaitNetworkRemoval is like the function of that name, for this node.
func (n *Node) AwaitNetworkRemoval(ctx context.Context) error {
	return AwaitNetworkRemoval(ctx, n.cfg.path(""))
}

// openNetwork creates the manager of the project networks, for a node that has a Docker engine.
func (n *Node) openNetwork(e network.Engine) error {
	dir, err := filepath.Abs(n.cfg.path(networkDir))
	if err != nil {
		return fmt.Errorf("failed to find the data directory: %w", err)
	}
	host, _, _ := net.SplitHostPort(n.cfg.IngressAddr) // the address was validated earlier
	n.network = network.NewManager(network.Config{Node: n.ID(), Dir: dir, Listen: n.cfg.ClusterAddr, PortHost: host, FSM: n.fsm, Engine: e,
		Propose: n.proposeCommand,
		Routes:  network.HostRoutes, Changed: func() { n.hints.Notify("", "the project network has changed") }, Logger: n.cfg.Logger})
	return nil
}

func (n *Node) attachToNetwork(ctx context.Context, deployment string) (network.Attachment, error) {
	return n.network.Attach(ctx, deployment)
}

// forwardTLS implements ingress.Forwarder.
func (n *Node) forwardTLS(ctx context.Context, project, host string, client *ingress.ClientConn) error {
	if n.network == nil {
		return errors.New("this node has no Docker engine")
	}
	return n.network.ForwardTLS(ctx, project, host, client)
}

func (n *Node) runNetwork(ctx context.Context) {
	if n.network != nil {
		n.network.Run(ctx, n.readiness.CaughtUp())
	}
}
