package agent

import (
	"context"
	"errors"
	"maps"
	"slices"

	"kontiki/fsm"
)

// resumeAll restores, once at startup, everything that this node should serve: after a reboot the files exist but no
// containers run. Remaining problems appear in the node's inventory, and the leader orders their repair.
func (a *Agent) resumeAll(ctx context.Context, s *fsm.State) {
	var projects []string
	byID := map[string]string{} // maps deployment IDs to project names
	for d := range s.Deployments("") {
		switch {
		case !d.Live() || !d.Serves(a.cfg.Node):
		case d.Status == fsm.StatusActive && !d.IsChild():
			projects = append(projects, d.Project)
		default:
			byID[d.ID] = d.Project
		}
	}
	a.settled.begin(slices.AppendSeq(slices.Clone(projects), maps.Keys(byID)))
	for _, project := range projects {
		a.start(ctx, jobKey{kind: jobResume, id: project}, func(ctx context.Context) {
			defer a.settled.resumed(project)
			a.repairSlots.Do(ctx, func() {
				a.resume(ctx, project, func(s *fsm.State) *fsm.Deployment { return s.ActiveOf(s.Project(project)) })
			})
		})
	}
	for id, project := range byID {
		a.start(ctx, jobKey{kind: jobResume, id: id}, func(ctx context.Context) {
			defer a.settled.resumed(id)
			a.repairSlots.Do(ctx, func() { a.resume(ctx, project, func(s *fsm.State) *fsm.Deployment { return s.Deployment(id) }) })
		})
	}
}

// resume acquires the project's lock, calls find, and restores the deployment that it returns.
func (a *Agent) resume(ctx context.Context, project string, find func(*fsm.State) *fsm.Deployment) {
	unlock, err := a.locks.Shared(ctx, project, nil)
	if err != nil {
		return // the node is shutting down
	}
	defer unlock()
	d := find(a.cfg.Replica.State())
	if d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		return
	}
	log := &stepLog{logger: a.cfg.Logger}
	_, _, err = a.ensureServed(ctx, a.repairSlots, d, log)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errReplaced) {
		a.cfg.Logger.Warn("cannot resume a deployment after startup", "project", project, "deployment", d.ID, "error", log.masked(err.Error()))
	}
}
