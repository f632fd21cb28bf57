package cmd

import (
	"time"

	"kontiki/errs"
	"kontiki/node"
)

// leastRaft and mostRaft bound the Raft timeouts. With shorter ones, pauses on a busy machine look like a leader
// failure. With longer ones, requests that are held during an election outlast the callers' timeouts.
const (
	leastRaft = 20 * time.Millisecond
	mostRaft  = 2 * time.Second
)

// raftOrder is the required order of the timeouts, shortest first.
var raftOrder = []string{"raft_lease", "raft_heartbeat", "raft_election"}

func checkRaft(s string) error {
	d, err := time.ParseDuration(s)
	if err == nil && d >= leastRaft && d <= mostRaft {
		return nil
	}
	return errs.New(errs.Invalid, "%q is not a valid Raft timeout", s).WithHint("specify a duration from %s to %s, such as 150ms", leastRaft, mostRaft)
}

// checkRaftOrder rejects timeouts that are out of order. The error names the one that the user set.
func (n *nodeConfig) checkRaftOrder() error {
	for i, key := range raftOrder[1:] {
		shorter, longer := n.values[raftOrder[i]], n.values[key]
		if n.duration(raftOrder[i]) <= n.duration(key) {
			continue
		}
		chosen := shorter
		if chosen.Origin == raftOrder[i] { // its default
			chosen = longer
		}
		return usage("raft_lease <= raft_heartbeat <= raft_election must hold; the defaults are "+node.DefaultRaftLease.String()+", "+
			node.DefaultRaftHeartbeat.String()+" and "+node.DefaultRaftElection.String(),
			"%s: %s is %s, which is longer than %s, %s", chosen.Origin, raftOrder[i], shorter.Text, key, longer.Text)
	}
	return nil
}

// duration returns the value of a duration setting.
func (n *nodeConfig) duration(key string) time.Duration {
	d, _ := time.ParseDuration(n.text(key)) // already validated
	return d
}
