package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// planBlobs drops unneeded blobs and copies those that too few nodes hold.
func (p *planner) planBlobs(r *removals) {
	needed, remembered := p.needed(), map[string]bool(nil)
	for b := range p.s.Blobs() {
		if needed[b.Digest] {
			p.copies(b)
			continue
		}
		for _, n := range b.Nodes {
			if !p.ready(n) || p.open(n, fsm.RepairDropBlob, "", b.Digest) {
				continue
			}
			order := fsm.RepairOrder{Repair: fsm.RepairDropBlob, Node: n, Digest: b.Digest, Reason: "no deployment uses the file"}
			if remembered == nil {
				remembered = p.s.Remembered()
			}
			if remembered[b.Digest] {
				r.add(n, order)
			} else {
				r.addUnexplained(n, order)
			}
		}
	}
}

// copies orders more nodes to fetch a blob until enough hold it, not counting lost and leaving nodes.
func (p *planner) copies(b *fsm.Blob) {
	have := 0
	for _, n := range b.Nodes {
		if placement.Retained(p.node(n)) {
			have++
		}
	}
	want := fsm.Copies(p.members())
	if have >= want {
		return
	}
	holds := func(n string) bool { return slices.Contains(b.Nodes, n) }
	for _, n := range p.nodes {
		if n.State == fsm.NodeReady && !holds(n.ID) && p.repairExpected(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			have++ // the node is already fetching it
		}
	}
	for _, n := range p.nodes {
		if have >= want {
			return
		}
		host := p.o.Hosts[n.ID]
		if have > 0 { // a spare copy must not fill the disk of running services
			host.Disk.Free -= b.Size
		}
		if holds(n.ID) || n.State != fsm.NodeReady || host.Full() || p.open(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			continue
		}
		have++
		p.emit(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Node: n.ID, Digest: b.Digest, Reason: "too few nodes have a copy of the file"})
	}
}
