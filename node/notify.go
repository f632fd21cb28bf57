package node

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/monitor/notify"
)

// openNotify sets up the notifier. It sends notifications while this node is the leader, and test messages on any node.
func (n *Node) openNotify() {
	n.notify = notify.New(notify.Config{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, Open: n.secrets.OpenSecret, Logger: n.cfg.Logger, Distance: n.cfg.Distance,
		Propose: func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) { return n.cluster.Propose(ctx, cmd) }})
}
