package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// LeaderStatus is the status that only the leader knows. It is exchanged between nodes and is not part of the public
// API.
type LeaderStatus struct {
	Leader string   `json:"leader"`
	Term   uint64   `json:"term"`
	Since  fsm.Time `json:"since,omitzero"` // when the leader was elected; omitted by earlier versions
	// Booted is when the leader's machine started. Until GraceUntil, the leader fails over no node that has been silent since before then.
	Booted     fsm.Time               `json:"booted,omitzero"`
	GraceUntil fsm.Time               `json:"grace_until,omitzero"`
	Pass       PassInfo               `json:"pass"`
	Stuck      int                    `json:"stuck"`              // number of stuck deployments
	Nodes      map[string]NodeSummary `json:"nodes"`              // summary of each node's latest full report
	Draining   map[string]fsm.Millis  `json:"draining,omitempty"` // how long each node has been draining, as seen by the leader
	Silent     map[string]string      `json:"silent,omitempty"`   // nodes without a recent report, with the reason
	Mirror     *MirrorStatus          `json:"mirror,omitempty"`   // nil if no mirror is configured
	States     *StateCheck            `json:"states,omitempty"`   // nil if the leader runs an earlier version
	Clocks     map[string]fsm.Millis  `json:"clocks,omitempty"`   // how far each node's clock is ahead of the leader's
	Former     []FormerNode           `json:"former,omitempty"`   // nodes that a recovery removed
	// Replication has the recent status of each live replicated database.
	Replication []Replication `json:"replication,omitempty"`
	ErrorRates  []ErrorRate   `json:"error_rates,omitempty"`
	// LeaseSilent is how long the leader has seen no renewal from each node that holds a failover lease.
	LeaseSilent map[string]fsm.Millis `json:"lease_silent,omitempty"`
}

// AlertErrorRate is the kind of the alert about an ErrorRate.
const AlertErrorRate = "error_rate_high"

// ErrorRate is a live deployment that responds with clearly more 5xx errors than its predecessor.
type ErrorRate struct {
	Project string `json:"project"`
	Message string `json:"message"`
	Kept    string `json:"kept"` // why it was not rolled back
}

// StateCheck is the result of the leader's last comparison of state hashes.
type StateCheck struct {
	Index uint64 `json:"index"` // log index; 0 before the first comparison
	// Differ lists the nodes whose state differs from the state that a majority of the voters share. It maps each node
	// ID to StateFound, StateReplacing or StateAgain. Split is true if no majority shares the same state.
	Differ map[string]string `json:"differ,omitempty"`
	Split  bool              `json:"split,omitempty"`
	// Missing lists the nodes that did not take part in the comparison.
	Missing []string `json:"missing,omitempty"`
	// Replaced maps the nodes that this leader has resynced to the time of the resync.
	Replaced map[string]fsm.Time `json:"replaced,omitempty"`
}

// Values of StateCheck.Differ.
const (
	StateFound     = "found"     // the divergence was detected but not repaired yet; below Level2 it is never repaired automatically
	StateReplacing = "replacing" // the node is resyncing from the leader
	StateAgain     = "again"     // the node diverged again soon after a resync; it neither votes nor serves traffic
)

// NodeSummary summarises a node's full inventory report.
type NodeSummary struct {
	Containers ContainerStats               `json:"containers"`
	Zombies    map[inventory.ZombieKind]int `json:"strays,omitempty"`
	Disk       inventory.Disk               `json:"disk"`
	DiskFull   bool                         `json:"disk_full,omitempty"`   // the scheduler assigns it no new work until it has more free space
	Engine     string                       `json:"engine,omitempty"`      // why the Docker engine cannot be used
	EngineDown fsm.Millis                   `json:"engine_down,omitempty"` // how long the engine has been unusable, as observed by the leader
	Usage      *fsm.NodeUsage               `json:"usage,omitempty"`       // the resource usage that the scheduler takes into account
	Damaged    int                          `json:"damaged,omitempty"`     // blobs that do not match their digest
	Unserved   []inventory.Unserved         `json:"unserved,omitempty"`    // ingress addresses that the node cannot listen on because another process uses them
	Network    *inventory.Network           `json:"network,omitempty"`     // nil while no project uses the project network
	VerifiedAt fsm.Time                     `json:"verified_at,omitzero"`  // when the node last reported to this leader that it had verified the checksums of all blobs
	// DatabaseFiles holds, by deployment ID, the databases that a container has written outside its volumes.
	DatabaseFiles map[string]string `json:"database_files,omitempty"`
	// Scanned holds the IDs of the reported deployments for which DatabaseFiles is known. It is never encoded.
	Scanned map[string]bool `json:"-"`
	// Lost lists such data of removed containers that the node could not save recently.
	Lost []inventory.LostData `json:"lost,omitempty"`
	// OOMKills lists the deployments in whose containers a process was recently killed for lack of memory.
	OOMKills []inventory.OOMKill `json:"oom_kills,omitempty"`
	// UnreachablePeers lists the nodes whose cluster port the node keeps failing to reach.
	UnreachablePeers []string `json:"unreachable_peers,omitempty"`

	// Strays is set to Zombies when a summary is decoded. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays map[inventory.ZombieKind]int `json:"-"`
}

// Summarise returns the summary of a report.
func Summarise(r inventory.Report) NodeSummary {
	r = withoutDeprecated(r)
	out := NodeSummary{Zombies: map[inventory.ZombieKind]int{}, Disk: r.Disk, Engine: r.Engine, Damaged: len(r.Damaged), Unserved: r.Unserved, Network: r.Network, Lost: r.Lost, OOMKills: r.OOMKills,
		UnreachablePeers: r.UnreachablePeers}
	for _, h := range r.Holdings {
		if h.Container != nil {
			out.Containers.count(h.Container)
		}
		if h.Unscanned == "" {
			if out.Scanned == nil {
				out.Scanned = make(map[string]bool, len(r.Holdings))
			}
			out.Scanned[h.Deployment] = true
		}
		if h.DatabaseFiles != "" {
			if out.DatabaseFiles == nil {
				out.DatabaseFiles = map[string]string{}
			}
			out.DatabaseFiles[h.Deployment] = h.DatabaseFiles
		}
	}
	for _, s := range r.Zombies {
		out.Zombies[s.Kind]++
	}
	out.Strays = out.Zombies
	return out
}
