package node

import "kontiki/internal/monitor/notify"

// openNotify sets up the notifier. It sends notifications while this node is the leader, and test messages on any node.
func (n *Node) openNotify() {
	n.notify = notify.New(notify.Config{Node: n.ID(), State: n.fsm.State, Changed: n.fsm.Changed, Open: n.secrets.OpenSecret, Logger: n.cfg.Logger, Distance: n.cfg.Distance,
		Propose: n.proposeCommand, Fenced: n.fenced})
}
