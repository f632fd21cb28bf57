package placement

import (
	"maps"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Host is a node's disk, resource usage and engine status.
type Host struct {
	Disk      inventory.Disk
	Usage     *fsm.NodeUsage // nil if unknown
	Engine    string         // why the engine cannot be used
	Down      time.Duration  // how long the engine had been down at the last report; reset when the node is unreachable
	WasFull   bool           // whether the disk was full at the previous report
	downSince time.Time      // when the outage measured by Down started
	recovered time.Time      // when the engine last recovered
	outages   uint64         // inventory.Report.Recoveries
	Polled    time.Time      // when the last report was requested
	// Databases holds, by deployment ID, the databases that a container has written outside its volumes. It is never modified.
	Databases map[string]string
	// Unscanned holds, by deployment ID, the containers for which that is unknown. It is never modified.
	Unscanned map[string]inventory.ScanState
}

// Next returns the host's status after report r, which was requested at polled and received at now.
func (h Host) Next(r inventory.Report, polled, now time.Time) Host {
	next := Host{Disk: r.Disk, Usage: r.Usage, Engine: r.Engine, WasFull: h.Full(), recovered: h.recovered, outages: r.Recoveries, Polled: polled}
	next.Databases, next.Unscanned = h.nextScans(r)
	if r.Engine == "" && (h.Engine != "" || !h.Polled.IsZero() && r.Recoveries > h.outages) {
		next.recovered = now
	}
	if r.Engine != "" {
		if next.downSince = h.downSince; next.downSince.IsZero() {
			next.downSince = now
		}
		next.Down = now.Sub(next.downSince)
	}
	return next
}

// EngineDownFor reports whether the engine has been down for at least the given duration.
func (h Host) EngineDownFor(d time.Duration) bool { return h.Engine != "" && h.Down >= d }

// Full reports whether the node has too little disk space for new work: less than 5%. A full node needs 7% to recover,
// so that its status does not flap. A host whose disk space is unknown does not count as full.
func (h Host) Full() bool { return h.Disk.Total > 0 && h.Disk.Free < h.MinFree() }

// MinFree returns the free bytes below which the node is full.
func (h Host) MinFree() int64 {
	minFree, percent := int64(1<<30), int64(5)
	if h.WasFull {
		minFree, percent = minFree*7/5, 7
	}
	return max(minFree, h.Disk.Total/100*percent)
}

// DockerFull is like Full for a separate disk with Docker's data. Such a node ranks lower, but stays schedulable.
func (h Host) DockerFull() bool {
	return Host{Disk: inventory.Disk{Free: h.Disk.DockerFree, Total: h.Disk.DockerTotal}}.Full()
}

// ResetDowntime restarts the measurement of the engine's downtime.
func (h *Host) ResetDowntime() { h.Down, h.downSince = 0, time.Time{} }

// Unstable reports whether the engine is down, or recovered less than warmUp ago.
func (h Host) Unstable(now time.Time, warmUp time.Duration) bool {
	return h.Engine != "" || !h.recovered.IsZero() && now.Sub(h.recovered) < warmUp
}

// MayHoldData reports whether the deployment's container has data outside its volumes, or has not been scanned for it.
func (h Host) MayHoldData(deployment string) bool {
	return h.Databases[deployment] != "" || h.Unscanned[deployment] != ""
}

// nextScans returns the values of Databases and Unscanned after report r. A partial report leaves the containers that it omits as they are.
func (h Host) nextScans(r inventory.Report) (map[string]string, map[string]inventory.ScanState) {
	databases, unscanned := map[string]string{}, map[string]inventory.ScanState{}
	if len(r.Projects) > 0 || r.Engine != "" {
		maps.Copy(databases, h.Databases)
		maps.Copy(unscanned, h.Unscanned)
	}
	for _, holding := range r.Holdings {
		if delete(databases, holding.Deployment); holding.DatabaseFiles != "" {
			databases[holding.Deployment] = holding.DatabaseFiles
		}
		if delete(unscanned, holding.Deployment); holding.Unscanned != "" {
			unscanned[holding.Deployment] = holding.Unscanned
		}
	}
	return databases, unscanned
}
