package monitor

import (
	"fmt"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// replacedSpan is how long the alert about a replaced state lasts.
const replacedSpan = 24 * hour

// stateAlerts reports nodes whose state has diverged, according to the leader's comparison.
func (o View) stateAlerts() []api.Alert {
	if o.Leader == nil || o.Leader.States == nil {
		return nil
	}
	check := o.Leader.States
	var out []api.Alert
	if check.Split {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "states_split",
			Message: fmt.Sprintf("node states have diverged at log index %d and cannot be repaired automatically, because no majority of voters has the same state", check.Index),
			Hint: "compare `kontiki projects` and `kontiki deployments` on each node (use --server) to find the node with the correct state. Move or back up the volumes of the other nodes, remove them " +
				"with kontiki peers remove <node>, then rejoin their machines with new IDs"})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Differ)) {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "state_differs", Object: node, Hint: stateHint(check.Differ[node], node, o.State.Level()),
			Message: fmt.Sprintf("the state of node %s differs from that of the other nodes at log index %d", node, check.Index)})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Replaced)) {
		if at := check.Replaced[node]; check.Differ[node] == "" && o.now()-at < replacedSpan {
			out = append(out, api.Alert{Severity: api.SeverityInfo, Kind: "state_replaced", Object: node,
				Message: fmt.Sprintf("the state of node %s had diverged and was resynchronized from the other nodes", node),
				Hint:    "check the node's disk and memory; its previous state is saved in raft/aside/ in its data directory"})
		}
	}
	return out
}

func stateHint(done, node string, level fsm.Level) string {
	remove := "move or back up its volumes and remove the node, so that its machine can rejoin with a new node ID: kontiki peers remove " + node
	switch {
	case done == api.StateReplacing:
		return "no action needed. The node is resyncing from the other nodes and does not vote until it finishes; its previous state is saved in raft/aside/ in its data directory"
	case done == api.StateAgain:
		return "check the node's disk and memory, because its state diverged again soon after a resync; " + remove
	case !level.Has(feature.Resync):
		return remove + "; to enable automatic repair, upgrade the cluster to feature level 2 or later: kontiki upgrade"
	}
	return "no action needed yet. If the next check confirms that the node's state has diverged, it is resynced automatically"
}
