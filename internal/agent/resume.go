package agent

import (
	"context"
	"errors"
	"maps"
	"slices"

	"kontiki/fsm"
)

// resumeAll makes sure, once, of what this node is to serve: a machine that was rebooted has its files and no container
// running. What cannot be mended is left to the leader, which finds it in the inventory.
func (a *Agent) resumeAll(ctx context.Context, s *fsm.State) {
	var projects []string
	ownHost := map[string]string{} // deployment → project
	for d := range s.Deployments("") {
		switch {
		case !d.Live() || !d.Serves(a.cfg.Node):
		case d.Status == fsm.StatusActive:
			projects = append(projects, d.Project)
		default:
			ownHost[d.ID] = d.Project
		}
	}
	a.settled.begin(slices.AppendSeq(slices.Clone(projects), maps.Keys(ownHost)))
	for _, project := range projects {
		a.start(ctx, jobKey{kind: jobResume, id: project}, func(ctx context.Context) {
			defer a.settled.resumed(project)
			a.upkeep.Do(ctx, func() {
				a.resume(ctx, project, func(s *fsm.State) *fsm.Deployment { return s.ActiveOf(s.Project(project)) })
			})
		})
	}
	for id, project := range ownHost {
		a.start(ctx, jobKey{kind: jobResume, id: id}, func(ctx context.Context) {
			defer a.settled.resumed(id)
			a.upkeep.Do(ctx, func() { a.resume(ctx, project, func(s *fsm.State) *fsm.Deployment { return s.Deployment(id) }) })
		})
	}
}

// resume makes sure of the deployment that find gives by the time the project is free.
func (a *Agent) resume(ctx context.Context, project string, find func(*fsm.State) *fsm.Deployment) {
	unlock, err := a.locks.Shared(ctx, project, nil)
	if err != nil {
		return // the node stops
	}
	defer unlock()
	d := find(a.cfg.Replica.State())
	if d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		return
	}
	log := &stepLog{logger: a.cfg.Logger}
	_, _, err = a.ensureServed(ctx, a.upkeep, d, log)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errReplaced) {
		a.cfg.Logger.Warn("a release that was served before the start is damaged", "project", project, "deployment", d.ID, "error", log.masked(err.Error()))
	}
}
