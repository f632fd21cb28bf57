package monitor

import (
	"fmt"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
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
			Message: fmt.Sprintf("the nodes' states differ at log index %d, and no majority of voters agrees: this cannot be repaired automatically", check.Index),
			Hint: "find the node with the correct state by comparing `kontiki projects` and `kontiki deployments` on each node (--server); then remove the incorrect nodes " +
				"so that their machines can join again under new IDs: kontiki peers remove <node>"})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Differ)) {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "state_differs", Object: node, Hint: stateHint(check.Differ[node], node, o.State.Level()),
			Message: fmt.Sprintf("the state of node %s differs from that of the other nodes at log index %d", node, check.Index)})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Replaced)) {
		if at := check.Replaced[node]; check.Differ[node] == "" && o.now()-at < replacedSpan {
			out = append(out, api.Alert{Severity: api.SeverityInfo, Kind: "state_replaced", Object: node,
				Message: fmt.Sprintf("the state of node %s differed from the other nodes and was resynchronized from them", node),
				Hint:    "check the node's disk and memory; its previous state is kept in raft/aside in its data directory"})
		}
	}
	return out
}

func stateHint(done, node string, level fsm.Level) string {
	remove := "remove the node so that its machine can join again under a new ID: kontiki peers remove " + node
	switch {
	case done == api.StateReplacing:
		return "no action needed: the node is resyncing from the others and does not vote until it finishes; its previous state is kept in raft/aside in its data directory"
	case done == api.StateAgain:
		return "the node diverged again soon after a resync, so check its disk and memory; " + remove
	case level < fsm.Level2:
		return remove + "; to enable automatic repair, upgrade the cluster to feature level 2 or later: kontiki upgrade"
	}
	return "no action needed yet: if the next check confirms the difference, the node is resynced automatically"
}
