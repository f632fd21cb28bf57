package node

import (
	"context"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
	"kontiki/internal/peer"
)

const maxHardwareAddresses = 16

// HardwareAddresses returns the value for Config.Machine: the permanent addresses of the network devices in sys, which is the root of
// sysfs. A clone of a virtual machine gets new ones, but keeps /etc/machine-id, and only root can read its firmware's UUID.
func HardwareAddresses(sys fs.FS) string {
	var out []string
	devices, _ := fs.Glob(sys, "class/net/*/device") // virtual interfaces have no device
	for _, device := range devices {
		read := func(name string) string {
			text, _ := fs.ReadFile(sys, path.Join(path.Dir(device), name)) // an unreadable device is skipped
			return strings.TrimSpace(string(text))
		}
		if address := read("address"); read("addr_assign_type") == "0" && strings.Trim(address, "0:") != "" {
			out = append(out, address)
		}
	}
	slices.Sort(out)
	return strings.Join(out[:min(len(out), maxHardwareAddresses)], " ")
}

// registerMachine keeps the node's machine recorded. A node on another machine than the recorded one writes nothing to S3, because it may be
// a copy. If the leader is on its own machine, only this node has moved. Otherwise the leader starts a new generation, which clears all records.
func (n *Node) registerMachine(ctx context.Context) {
	if n.cfg.Machine == "" {
		return
	}
	for range loop.Every(ctx, 2*time.Second) {
		s := n.fsm.State()
		if own := s.Node(n.ID()); own == nil || !s.Has(feature.Machines) || own.Machine == n.cfg.Machine {
			continue
		}
		// The state may be behind, and lack the record.
		if n.catchUp(ctx) != nil || n.onOtherMachine(n.fsm.State()) && !n.leaderIsOnItsMachine(ctx) {
			continue
		}
		_, _ = n.cluster.Propose(ctx, fsm.NewCommand(fsm.NodeMachine{ID: n.ID(), Machine: n.cfg.Machine}, fsm.NodeActor(n.ID()))) // the next pass retries
	}
}

func (n *Node) onOtherMachine(s *fsm.State) bool { return s.OnOtherMachine(n.ID(), n.cfg.Machine) }

func (n *Node) leaderIsOnItsMachine(ctx context.Context) bool {
	var other bool
	leader := n.cluster.LeaderID()
	return leader != n.ID() && n.callPeer(ctx, leader, peer.Call{Method: http.MethodGet, Path: "/other-machine", Within: 10 * time.Second}, &other) == nil && !other
}

func (n *Node) serveOtherMachine(r *http.Request) (bool, error) {
	err := n.catchUp(r.Context())
	return n.onOtherMachine(n.fsm.State()), err
}
