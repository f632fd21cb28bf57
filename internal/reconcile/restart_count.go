package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Restarts counts how often the container of an instance was started again, by the engine, by a repair or by hand. The engine's
// own count is not enough: it is reset by every explicit start and is lost with the container.
type Restarts struct {
	Total int
	Run   fsm.ContainerRun // the last run included in Total; zero if the container has not been observed
}

// runOf returns the current or last start of a container. A missing container is identified by its name.
func runOf(c *inventory.Container) fsm.ContainerRun {
	run := fsm.ContainerRun{Container: c.ID, StartedAt: c.StartedAt, Restarts: max(0, c.Restarts)}
	if c.State == "missing" {
		run.Container = c.Name
	}
	if c.State == "restarting" { // the engine counts a restart before it happens
		run.Restarts = max(0, run.Restarts-1)
	}
	return run
}

// observe returns the count after another observation, and how many of the new restarts the engine made.
func (r Restarts) observe(c *inventory.Container) (next Restarts, byEngine int) {
	run, last := runOf(c), r.Run
	switch {
	case last == fsm.ContainerRun{}:
		return Restarts{max(r.Total, run.Restarts), run}, max(0, run.Restarts-r.Total)
	case run == last || c.State == "missing" || c.State == "created":
		return r, 0
	case run.StartedAt != 0 && run.StartedAt < last.StartedAt:
		return r, 0 // ignore this report: it is older than the last one counted
	case run.Container == last.Container && run.Restarts > last.Restarts:
		byEngine = run.Restarts - last.Restarts
		return Restarts{r.Total + byEngine, run}, byEngine
	case run.Container == last.Container && run.Restarts == last.Restarts && (run.StartedAt == 0 || last.StartedAt == 0):
		// Only one of the two reports has a start time: the node was upgraded or downgraded, and the container did not
		// restart.
		return Restarts{r.Total, run}, 0
	}
	return Restarts{r.Total + 1 + run.Restarts, run}, run.Restarts
}

// trackReverts suspends the count of the database members that are being reverted. Like a deployment, a revert replaces a container
// on purpose, so the count continues from the first observation after it.
func (w *Watch) trackReverts(s *fsm.State) {
	w.reverts = map[InstanceID]bool{}
	for g := range s.DatabaseGroups() {
		live, _ := s.GroupWorkloads(g)
		for _, m := range g.Members {
			if live == nil || s.PendingRevert(live, m.Node) == nil {
				continue
			}
			id := InstanceID{m.Node, live.ID}
			w.reverts[id] = true
			if r, counted := w.restarts[id]; counted {
				w.restarts[id] = Restarts{Total: r.Total}
			}
		}
	}
}

// withRestarts returns the report with the total restart counts in place of the engine's own counts.
func (w *Watch) withRestarts(node string, r inventory.Report) inventory.Report {
	r.Holdings = slices.Clone(r.Holdings)
	for i := range r.Holdings {
		h := &r.Holdings[i]
		if total := w.restarts[InstanceID{node, h.Deployment}].Total; h.Container != nil && total > h.Container.Restarts {
			c := *h.Container
			c.Restarts, h.Container = total, &c
		}
	}
	return r
}
