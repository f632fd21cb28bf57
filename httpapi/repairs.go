package httpapi

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/monitor"
)

// repairFilter selects repairs. An empty field matches everything.
type repairFilter struct {
	node, project string
	state         fsm.StepState
	kind          fsm.RepairKind
	since         fsm.Time // ordered at or after this time, or still pending
}

func (c *call) repairFilter() (f repairFilter, err error) {
	f = repairFilter{node: c.query["node"], project: c.query["project"]}
	states := []fsm.StepState{fsm.StepPending, fsm.StepDone, fsm.StepFailed, fsm.StepAbandoned}
	if f.state, err = oneOf(c.query, "state", states); err != nil {
		return f, err
	}
	if f.kind, err = oneOf(c.query, "kind", monitor.RepairKinds); err != nil {
		return f, err
	}
	f.since, err = c.query.instant("since")
	return f, err
}

func (f repairFilter) matches(r *fsm.Repair) bool {
	return (f.node == "" || r.Node == f.node) && (f.project == "" || r.Project == f.project) && (f.state == "" || r.State == f.state) &&
		(f.kind == "" || r.Kind == f.kind) && (r.OrderedAt >= f.since || r.State == fsm.StepPending)
}

func (s *server) listRepairs(c *call) error {
	l, err := c.listing("repairs")
	if err != nil {
		return err
	}
	f, err := c.repairFilter()
	if err != nil {
		return err
	}
	state, err := s.view(c)
	if err != nil {
		return err
	}
	var all []*fsm.Repair
	for r := range state.Repairs() {
		if f.matches(r) && c.canView(r.Project) {
			all = append(all, r)
		}
	}
	// Sort newest first: by the index of the log entry that ordered the repair, then by ID.
	place := func(r *fsm.Repair) string { return fmt.Sprintf("%020d %s", r.CreateIndex, r.ID) }
	slices.SortFunc(all, func(a, b *fsm.Repair) int { return cmp.Compare(place(b), place(a)) })
	p := &page[*fsm.Repair]{listing: l}
	for _, r := range all {
		if at := place(r); (l.after == "" || at < l.after) && !p.add(r, at) {
			break
		}
	}
	return p.respond(c)
}
