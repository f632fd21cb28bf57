package monitor

import (
	"fmt"

	"kontiki/api"
)

// manyChanges is how many changes of leader within ten minutes are more than an update of all nodes brings about.
const manyChanges = 6

// flapAlerts tells that the leadership does not stay where it is: writes wait through each election.
func (o View) flapAlerts() []api.Alert {
	if o.Changes < manyChanges {
		return nil
	}
	return []api.Alert{{Severity: api.SeverityWarning, Kind: "leadership_flaps",
		Message: fmt.Sprintf("the leader has changed %d times in ten minutes: the nodes answer each other too slowly", o.Changes),
		Hint: "see what else uses the nodes' processors, disks and network, and give kontiki a larger share (CPUWeight= in its systemd unit); " +
			"if the network between the nodes is slow, raise raft_heartbeat, raft_election and raft_lease on each node"}}
}
