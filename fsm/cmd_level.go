package fsm

import (
	"maps"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ClusterLevel raises the cluster's feature level, which can never be lowered. The command is proposed once every
// member supports the new level. A node that does not support the level halts at this log entry, before it could
// misread a later entry.
type ClusterLevel struct {
	Level Level `cbor:"level"`
}

// Kind implements Body.
func (ClusterLevel) Kind() Kind { return "cluster.level" }

func init() {
	register(true, applyClusterLevel, func(b ClusterLevel) string { return "level" })
}

// tooNew returns the error for a cluster level that this version does not support.
func tooNew(level Level) error {
	return errs.New(errs.UnknownCommand, "the cluster is at feature level %d, but this version supports only levels up to %d", level, LevelNewest).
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
		return nil, errs.New(errs.Conflict, "the cluster is already at feature level %d", now)
	}
	next := *c
	next.Level = b.Level
	t.migrate(&next, t.level())
	return nil, nil
}

// migrate stores the cluster with its new level, and converts what the levels up to before have stored.
func (t *tx) migrate(c *Cluster, before Level) {
	t.migratePhases(c, before)
	put(t, tableCluster, c, &c.Indexes)
	if !before.Has(feature.VolumeRecords) {
		t.adoptVolumes()
	}
	if !before.Has(feature.ExplicitOverlap) {
		for _, p := range collect(t.state().Projects("")) {
			t.queueBackup(p.Name)
		}
	}
	if !before.Has(feature.Lineage) && c.Level.Has(feature.Lineage) {
		t.adoptLineages()
		for _, p := range collect(t.state().Projects("")) {
			t.dropInferredOverlap(p.Name)
		}
	}
}

// migratePhases prepares the state for the phases that the new level adds. The new phases get their default deadlines.
// Phases that nodes completed early are repeated, because those nodes skipped the new phases.
func (t *tx) migratePhases(c *Cluster, before Level) {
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
