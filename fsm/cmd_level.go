package fsm

import (
	"maps"

	"kontiki/errs"
)

// ClusterLevel raises the cluster's level. It is proposed once every member follows the new level; a node that does not
// halts here, before anything that it would misread. It never goes back.
type ClusterLevel struct {
	Level Level `cbor:"level"`
}

// Kind implements Body.
func (ClusterLevel) Kind() Kind { return "cluster.level" }

func init() {
	register(true, applyClusterLevel, func(b ClusterLevel) string { return "level" })
}

// tooNew says that the cluster has gone on without this version.
func tooNew(level Level) error {
	return errs.New(errs.UnknownCommand, "the cluster is at level %d, and this version follows up to level %d", level, LevelNewest).
		WithHint("update this node's kontiki")
}

func applyClusterLevel(t *tx, _ Command, b ClusterLevel) (any, error) {
	c := t.state().Cluster()
	switch now := t.level(); {
	case c == nil:
		return nil, notFound("cluster", "")
	case b.Level > LevelNewest:
		t.f.halted = tooNew(b.Level)
		return nil, t.f.halted
	case b.Level <= now:
		return nil, errs.New(errs.Conflict, "the cluster is at level %d already", now)
	}
	next := *c
	next.Level = b.Level
	before := t.level()
	t.bringPhases(&next, before)
	put(t, tableCluster, &next, &next.Indexes)
	if before < Level8 {
		t.adoptVolumes()
	}
	return nil, nil
}

// bringPhases prepares the state for the phases that the cluster's level has and the one before had not: they get their default
// deadlines, and what nodes did ahead is done again in its own phase, because it was done without them.
func (t *tx) bringPhases(c *Cluster, before Level) {
	if len(c.Level.Phases()) == len(before.Phases()) {
		return
	}
	all := deadlines(before, c.Level)
	maps.Copy(all, c.Settings.Deadlines)
	c.Settings.Deadlines = all
	for _, d := range collect(t.state().DeploymentsIn(StatusRunning)) {
		d = d.clone()
		for i := range d.Steps {
			d.Steps[i].Through = ""
		}
		put(t, tableDeployments, d, &d.Indexes)
	}
}
