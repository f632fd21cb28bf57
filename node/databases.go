package node

import (
	"time"

	"kontiki/inventory"
)

// addDatabases adds to a report the databases and uploads that containers keep outside their volumes. It skips the deployments whose data is
// meant to be discarded.
func (n *Node) addDatabases(r *inventory.Report) {
	if n.databases == nil {
		return
	}
	s, now := n.fsm.State(), time.Now()
	for i := range r.Holdings {
		h := &r.Holdings[i]
		d := s.Deployment(h.Deployment)
		if h.Container != nil && d != nil && d.IsImage() && !d.OnDemand() && !d.DataIsDisposable() {
			h.DatabaseFiles, h.Unscanned = n.databases.Lookup(d, h.Container, now)
		}
	}
}
