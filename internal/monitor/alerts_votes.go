package monitor

import (
	"fmt"
	"strings"

	"kontiki/api"
)

// voteAlerts reports running nodes that refuse to vote while the cluster has no leader. With a leader, such nodes catch
// up automatically.
func (o View) voteAlerts() []api.Alert {
	if o.Group.Leader != "" {
		return nil
	}
	var out []api.Alert
	for _, p := range o.Group.Peers {
		if p.NoVote == nil {
			continue
		}
		why := fmt.Sprintf("it has lost log entries: its log ends at index %d but previously reached %d", p.NoVote.Ends, p.NoVote.Went)
		start := "the stopped nodes"
		if len(p.NoVote.Waits) > 0 {
			start = strings.Join(p.NoVote.Waits, ", ")
			why = "its log files were moved or copied, and it is waiting for these nodes to confirm that the log is current: " + start
		}
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: "no_vote", Object: p.ID, Message: fmt.Sprintf("node %s does not vote: %s", p.ID, why),
			Hint: fmt.Sprintf("start %s. Only if they are permanently lost: stop node %s, create the file raft/trust-log in its data directory and start it again; "+
				"changes stored only on the lost nodes are then lost", start, p.ID)})
	}
	return out
}
