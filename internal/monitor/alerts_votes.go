package monitor

import (
	"fmt"
	"strings"

	"kontiki/api"
)

// voteAlerts name the nodes that run and do not vote, when the cluster has no leader because of them. With a leader they catch up.
func (o View) voteAlerts() []api.Alert {
	if o.Group.Leader != "" {
		return nil
	}
	var out []api.Alert
	for _, p := range o.Group.Peers {
		if p.NoVote == nil {
			continue
		}
		why := fmt.Sprintf("it has less than it had before: its log ends at index %d and went on to %d", p.NoVote.Ends, p.NoVote.Went)
		start := "the nodes that do not run"
		if len(p.NoVote.Waits) > 0 {
			start = strings.Join(p.NoVote.Waits, ", ")
			why = "the files of its log were moved or copied, and it waits for what other nodes know of it: " + start
		}
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "no_vote", Object: p.ID, Message: fmt.Sprintf("node %s does not vote: %s", p.ID, why),
			Hint: fmt.Sprintf("start %s. Only if that is impossible for good: stop node %s, make the file raft/trust-log in its data directory and start it; "+
				"what only the lost nodes had is then gone", start, p.ID)})
	}
	return out
}
