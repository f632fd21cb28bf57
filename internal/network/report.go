package network

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// health is the result of the last update.
type health struct {
	err           string
	router, guard Status
}

// restoredFor is how long the report keeps mentioning that missing firewall rules were restored. It is long enough for
// the resulting alert to reach its notification channels.
const restoredFor = 10 * time.Minute

// Report returns the state of the node's network, or nil while it is not in use.
func (m *Manager) Report() *inventory.Network { return m.report.Load() }

// publishReport updates the report, and notifies the leader if it has changed.
func (m *Manager) publishReport(unpublished []inventory.UnpublishedPort) {
	var report *inventory.Network
	if h := m.health.Load(); h != nil {
		report = &inventory.Network{Error: cmp.Or(h.err, h.router.TunnelError), Tunnel: h.router.Tunnel, Unreachable: h.router.Unreachable, Unpublished: unpublished}
		if at := slices.MaxFunc([]time.Time{h.router.Restored, h.guard.Restored}, time.Time.Compare); time.Since(at) < restoredFor {
			report.RestoredAt = fsm.Time(at.UnixMilli())
		}
	}
	if !reflect.DeepEqual(m.report.Swap(report), report) {
		m.cfg.Changed()
	}
}
