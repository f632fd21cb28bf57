package monitor

import (
	"fmt"
	"maps"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// replacedSpan is for how long it is told that a node was given the others' state.
const replacedSpan = 24 * hour

// stateAlerts are about nodes whose states differ, as the leader's comparison has found.
func (o View) stateAlerts() []api.Alert {
	if o.Leader == nil || o.Leader.States == nil {
		return nil
	}
	check := o.Leader.States
	var out []api.Alert
	if check.Split {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "states_split",
			Message: fmt.Sprintf("the nodes' states differ at log index %d, and no majority of the voters agrees: the cluster cannot repair this by itself", check.Index),
			Hint: "decide which node's state is right: ask each node for `kontiki projects` and `kontiki deployments` (--server) and compare; then remove the nodes that are wrong: " +
				"kontiki peers remove <node>, and join that machine again under a new ID"})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Differ)) {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "state_differs", Object: node, Hint: stateHint(check.Differ[node], node, o.State.Level()),
			Message: fmt.Sprintf("the state of node %s differs from that of the other nodes at log index %d", node, check.Index)})
	}
	for _, node := range slices.Sorted(maps.Keys(check.Replaced)) {
		if at := check.Replaced[node]; check.Differ[node] == "" && o.now()-at < replacedSpan {
			out = append(out, api.Alert{Severity: api.SeverityInfo, Kind: "state_replaced", Object: node,
				Message: fmt.Sprintf("the state of node %s differed from that of the other nodes, and was replaced by theirs", node),
				Hint:    "check its disk and its memory; its former state is kept in raft/aside of its data directory"})
		}
	}
	return out
}

func stateHint(done, node string, level fsm.Level) string {
	remove := "kontiki peers remove " + node + ", and join that machine again under a new ID"
	switch {
	case done == api.StateReplacing:
		return "nothing to do: the node gets the others' state and has no vote until then; its former state is kept in raft/aside of its data directory"
	case done == api.StateAgain:
		return "its state was replaced not long ago and differs again: check its disk and its memory, then remove it: " + remove
	case level < fsm.Level2:
		return "remove it: " + remove + "; from level 2 on the cluster repairs this by itself: kontiki upgrade"
	}
	return "wait: if the next comparison finds the same, the cluster replaces the node's state by itself"
}
