// Package inventory defines the reports of what actually exists on a node. The leader compares these reports with the
// committed state. The package also defines the descriptions of Docker resources from which a node builds its reports.
// Reports are observations and are not replicated. Anything that a report does not mention is unknown.
//
// The types are plain data: values may be shared as long as they are not modified.
package inventory

import (
	"kontiki/fsm"
	"kontiki/internal/base/disk"
)

// Query selects what a node reports on.
type Query struct {
	Projects []string `json:"projects,omitempty"` // empty selects all projects
	Deep     bool     `json:"deep,omitempty"`     // compare releases with their manifests byte by byte, and blobs with their digests
}

// Report is one node's inventory, for some projects or for all.
type Report struct {
	Projects []string  `json:"projects,omitempty"` // the projects inspected; empty means all
	Holdings []Holding `json:"holdings"`
	// Interrupted lists the live deployments that are being replaced on this node, and for which no container is running,
	// neither their own nor its replacement. A replacement that fails its health check while it waits does not count as running.
	// A deployment that is being replaced has an entry in Holdings only if its container has recovered.
	Interrupted []string `json:"interrupted,omitempty"`
	Zombies     []Zombie `json:"strays,omitempty"`
	Disk        Disk     `json:"disk"`
	Engine      string   `json:"engine,omitempty"` // why the Docker engine is unusable; "" if it works or the node has none
	// Recoveries counts the engine's outages that have ended since the node started. One may fit between two reports.
	Recoveries uint64   `json:"engine_recoveries,omitempty"`
	Deep       bool     `json:"deep,omitempty"` // releases were compared with their manifests byte by byte, and blobs with their digests
	Damaged    []string `json:"damaged,omitempty"`
	// Unserved lists the ingress addresses that the node cannot listen on because another process has the port.
	Unserved []Unserved `json:"unserved,omitempty"`
	// Usage is the node's measured resource usage, or nil if it is unknown; from level 8 on.
	Usage   *fsm.NodeUsage `json:"usage,omitempty"`
	Network *Network       `json:"network,omitempty"` // nil while no project uses the project network
	// Lost lists the data of removed containers that the node could not save recently.
	Lost []LostData `json:"lost,omitempty"`
	// OOMKills lists the deployments in whose containers a process was recently killed for lack of memory.
	OOMKills []OOMKill `json:"oom_kills,omitempty"`
	// UnreachablePeers lists the sorted IDs of the nodes whose cluster port this node keeps failing to reach. It covers only the
	// nodes that this node sends requests to, and is set only in a report on all projects.
	UnreachablePeers []string `json:"unreachable_peers,omitempty"`

	// Strays is a copy of Zombies in decoded values. It is never encoded.
	//
	// Deprecated: Use Zombies.
	Strays []Stray `json:"-"`
}

// Unserved is an ingress address that a node is not listening on.
type Unserved struct {
	Scheme  string `json:"scheme"`  // http or https
	Address string `json:"address"` // host:port, as configured
}

// Holding describes a project's files and container on a node that should serve the project's live deployment. For a
// container deployment, Release, Current and Webroot are always true.
type Holding struct {
	Project    string     `json:"project"`
	Deployment string     `json:"deployment"` // the live deployment at the time of the inspection
	Release    bool       `json:"release"`    // the release directory exists and matches its manifest
	Current    bool       `json:"current"`    // the project's current link points to the release
	Webroot    bool       `json:"webroot"`    // the project's webroot link is correct
	Server     bool       `json:"server"`     // the project's server, or its container, is healthy or starting
	Container  *Container `json:"container,omitempty"`
	// FailingRequests is why the container's requests keep failing, and UnreachableService describes a service that it
	// cannot reach. They affect the reported health, but cause no repair.
	FailingRequests    string `json:"failing_requests,omitempty"`
	UnreachableService string `json:"unreachable_service,omitempty"`
	// DatabaseFiles names the first databases and upload directories that the container has written outside its volumes.
	DatabaseFiles string `json:"database_files,omitempty"`
	// Unscanned is set if DatabaseFiles is unknown, because the node has not completed a scan of the container since the node started.
	Unscanned ScanState `json:"unscanned,omitempty"`
}

// ScanState is the reason why a container has no scan result.
type ScanState string

// The values of ScanState.
const (
	ScanPending ScanState = "pending" // the node sends a hint when the scan ends
	ScanFailed  ScanState = "failed"  // the scan failed or is overdue, so it is not worth waiting for
)

// Disk is the free and total space of the file system with the node's data, in bytes.
type Disk struct {
	Free  int64 `json:"free"`
	Total int64 `json:"total"`
	// DockerFree and DockerTotal are set if Docker keeps its images and volumes on another file system.
	DockerFree  int64 `json:"docker_free,omitempty"`
	DockerTotal int64 `json:"docker_total,omitempty"`
	// CopyStopped is set if a copy of volume data recently stopped because this disk, or Docker's, lacked space.
	CopyStopped bool `json:"copy_stopped,omitempty"`
	// LowInodes is set if this disk, or Docker's, has less than 5% of its inodes left.
	LowInodes bool `json:"low_inodes,omitempty"`
}

// RestoredSize returns how many bytes volumes take when they are restored from a snapshot, or 0 if that is unknown.
func RestoredSize(v *fsm.VolumeSnapshot, volumes []string) (size int64) {
	for _, name := range volumes {
		size += v.Sizes[name]
	}
	if len(volumes) == len(v.Volumes) { // Sizes omits PostgreSQL's WAL
		size = max(size, v.Size)
	}
	return size
}

// Fits reports whether there is space to restore volumes from a snapshot. It is true if either size is unknown.
func (d Disk) Fits(v *fsm.VolumeSnapshot, volumes []string) bool {
	free, total, size := d.Free, d.Total, RestoredSize(v, volumes)
	if d.DockerTotal > 0 {
		free, total = d.DockerFree, d.DockerTotal
	}
	return total <= 0 || size == 0 || size <= free-disk.ReserveOf(total)
}

// Hint notifies the leader that something changed on a node.
type Hint struct {
	Node    string `json:"node"`
	Project string `json:"project,omitempty"` // "" for the node as a whole
	What    string `json:"what"`              // a description, for logging
}

// OOMKill is the last time that the kernel killed a process of a deployment's container, which may have kept running.
type OOMKill struct {
	Deployment string   `json:"deployment"`
	At         fsm.Time `json:"at"`
}

// LostMemory is the LostData.Paths of a database that was killed after it had failed to save the changes in its memory.
const LostMemory = "(memory)"

// LostData describes the databases or uploads that a container had outside its volumes when it was removed without a copy.
type LostData struct {
	Project    string   `json:"project"`
	Deployment string   `json:"deployment,omitempty"`
	Paths      string   `json:"paths"` // the first few, for display; empty if they are unknown
	Error      string   `json:"error"` // why the copy failed
	At         fsm.Time `json:"at"`
}
