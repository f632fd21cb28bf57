package monitoring

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/monitor"
)

// repairFilter selects repairs. An empty field matches everything.
type repairFilter struct {
	node, project string
	state         fsm.StepState
	kind          fsm.RepairKind
	since         fsm.Time // ordered at or after this time, or still pending
}

func parseRepairFilter(c *rest.Call) (f repairFilter, err error) {
	f = repairFilter{node: c.Query["node"], project: c.Query["project"]}
	states := []fsm.StepState{fsm.StepPending, fsm.StepDone, fsm.StepFailed, fsm.StepAbandoned}
	if f.state, err = rest.OneOf(c.Query, "state", states); err != nil {
		return f, err
	}
	if f.kind, err = rest.OneOf(c.Query, "kind", monitor.RepairKinds); err != nil {
		return f, err
	}
	f.since, err = c.Query.Instant("since")
	return f, err
}

func (f repairFilter) matches(r *fsm.Repair) bool {
	return (f.node == "" || r.Node == f.node) && (f.project == "" || r.Project == f.project) && (f.state == "" || r.State == f.state) &&
		(f.kind == "" || r.Kind == f.kind) && (r.OrderedAt >= f.since || r.State == fsm.StepPending)
}

func (s *Handlers) ListRepairs(c *rest.Call, state *fsm.State) error {
	l, err := c.Listing("repairs")
	if err != nil {
		return err
	}
	f, err := parseRepairFilter(c)
	if err != nil {
		return err
	}
	var all []*fsm.Repair
	for r := range state.Repairs() {
		if f.matches(r) && c.CanViewRecord(r.Project, r.CreateIndex) {
			all = append(all, r)
		}
	}
	// Sort newest first: by the index of the log entry that ordered the repair, then by ID.
	place := func(r *fsm.Repair) string { return fmt.Sprintf("%020d %s", r.CreateIndex, r.ID) }
	slices.SortFunc(all, func(a, b *fsm.Repair) int { return cmp.Compare(place(b), place(a)) })
	p := &rest.Page[*fsm.Repair]{Listing: l}
	for _, r := range all {
		if at := place(r); (l.After == "" || at < l.After) && !p.Add(state.WithDeployment(r), at) {
			break
		}
	}
	return p.Respond(c)
}
