package api

import "kontiki/fsm"

// Upgrade is the response to GET and POST /api/cluster/upgrade: the cluster's feature level and the progress of a
// rolling upgrade.
type Upgrade struct {
	Level  fsm.Level `json:"level"`          // the cluster's current level
	Newest fsm.Level `json:"newest"`         // the highest level that any reachable node supports
	Next   fsm.Level `json:"next,omitempty"` // a higher level that every node supports; 0 if there is none
	// In is the time until the cluster moves to Next automatically, if all nodes stay ready.
	In    fsm.Millis      `json:"in"`
	Nodes []UpgradingNode `json:"nodes"` // sorted by ID
}

// Pending reports whether a node supports a higher level than the cluster's.
func (u Upgrade) Pending() bool { return u.Newest > u.Level }

// Lacking returns the IDs of the nodes that block the upgrade for the given reason, such as LacksContact.
func (u Upgrade) Lacking(what string) (ids []string) {
	for _, n := range u.Nodes {
		if n.Lacks == what {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// UpgradingNode is a node and the version it runs.
type UpgradingNode struct {
	ID      string     `json:"id"`
	Version string     `json:"version,omitempty"` // the version that the node reported when it joined or last started
	Level   fsm.Level  `json:"level,omitempty"`   // the highest level that the node supports; 0 if it is unreachable
	Ready   fsm.Millis `json:"ready"`             // how long the node has been continuously ready
	Lacks   string     `json:"lacks,omitempty"`   // what a pending upgrade is waiting for on this node: LacksContact, LacksUpdate or LacksTime
}

// Values of UpgradingNode.Lacks.
const (
	LacksContact = "contact" // the node is unreachable
	LacksUpdate  = "update"  // the node's version does not support the newest level
	LacksTime    = "time"    // the node is not ready, or has not been ready for long enough
)
