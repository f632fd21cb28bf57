package fsm

import "kontiki/errs"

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
