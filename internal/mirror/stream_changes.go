package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// stream writes new commits, verifies in between and runs jobs, until an error occurs.
func (s *session) stream(ctx context.Context) error {
	if s.fresh || s.applied < s.m.cfg.Source.State().TombstonesFrom() {
		s.m.update(func(p *progress) { p.State = StateCatchingUp })
		if _, err := s.writeFullCopy(ctx); err != nil {
			return err
		}
	}
	s.m.update(func(p *progress) { p.State = StateStreaming })
	s.m.cfg.Logger.Info("started copying the cluster state to the PostgreSQL mirror", "database", s.m.displayName(), "term", s.term, "applied", s.applied)
	if s.pass.began.IsZero() {
		s.pass.begin(time.Now())
	}
	for {
		changed := s.m.cfg.Source.Changed()
		if err := s.advance(ctx); err != nil {
			return err
		}
		if err := s.rest(ctx, changed); err != nil {
			return err
		}
	}
}

// rest verifies and runs jobs until there are changes and the next write is due.
func (s *session) rest(ctx context.Context, changed <-chan struct{}) error {
	var due <-chan time.Time
	for {
		select {
		case <-changed:
			changed = nil
			s.m.markBehind()
			due = time.After(time.Until(s.last.Add(s.m.cfg.Interval)))
		case <-due:
			return nil
		case <-time.After(time.Until(s.pass.next)):
			if err := s.compare(ctx); err != nil {
				return err
			}
		case j := <-s.m.jobs:
			if err := s.do(ctx, j); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// advance brings the mirror to the state as it is now.
func (s *session) advance(ctx context.Context) error {
	taken := time.Now()
	state := s.m.cfg.Source.State()
	if state.Index == s.applied {
		s.state = state
		return nil
	}
	s.last = taken
	c := s.changes(state)
	err := s.transact(ctx, func() error { return s.write(ctx, c, false) })
	if stateOf(err) == stateUnique && !s.conn.IsClosed() { // a row that the mirror did not write is in the way: retry, overwriting such rows
		err = s.transact(ctx, func() error { return s.write(ctx, c, true) })
	}
	if err != nil {
		return s.m.failure("write to", err)
	}
	s.applied, s.state = state.Index, state
	s.m.written(s.applied, c.rows, taken)
	return nil
}

// changes is the difference between two log indexes.
type changes struct {
	after   uint64
	state   *fsm.State
	created map[*table][]object // objects created after the starting log index
	changed map[*table][]object
	deleted map[*table][]deletion
	events  []*fsm.Deployment // deployments with new events
	audit   []record
	lossy   bool // objects created and deleted between the two indexes may be missing
	rows    int  // number of rows written
}

// deletion is a deleted object.
type deletion struct {
	key   string
	index uint64
	last  *object // the object's last state; nil if it is already mirrored or unavailable
}

// changes collects the differences between the mirror and the state. It stores pointers into the state, not copies.
func (s *session) changes(state *fsm.State) *changes {
	source := s.m.cfg.Source
	c := &changes{after: s.applied, state: state, created: map[*table][]object{}, changed: map[*table][]object{}}
	for _, t := range tables {
		for o := range t.since(state, s.applied) {
			if o.CreateIndex > s.applied {
				c.created[t] = append(c.created[t], o)
			} else {
				c.changed[t] = append(c.changed[t], o)
			}
			if o.deployment != nil {
				c.events = append(c.events, o.deployment)
			}
		}
	}
	deletions := s.deletions(c)
	c.audit = recordsOf(source.AuditSince(s.applied), state.Index)
	mirrored := state.Mirror()
	// The state normally discards deleted objects and the middle events of long timelines, and retains them only for a
	// registered mirror. Mark the changes as lossy if anything after this mirror's index may have been discarded.
	shortened := deletions > 0 || slices.ContainsFunc(c.events, func(d *fsm.Deployment) bool { return !d.WholeTimeline() })
	c.lossy = s.applied < state.TombstonesFrom() || s.applied < source.AuditFrom() ||
		shortened && (mirrored == nil || max(mirrored.Freed, mirrored.Applied) > s.applied) || mirrored != nil && mirrored.OverflowIndex > s.applied
	return c
}

// since visits the objects changed after the index.
func (t *table) since(state *fsm.State, index uint64) func(yield func(object) bool) {
	if t == deployments {
		return from(state.DeploymentsSince(index), "", deploymentObject)
	}
	return func(yield func(object) bool) {
		for o := range t.page(state, "") {
			if o.ModifyIndex > index && !yield(o) {
				return
			}
		}
	}
}

// deletions collects the deleted objects and returns the number of tombstones.
func (s *session) deletions(c *changes) (n int) {
	c.deleted = map[*table][]deletion{}
	at := map[string]int{} // maps "table/key" to a position in c.deleted; -1 if the object was recreated, because the row then belongs to the new object
	for _, t := range tables {
		for _, o := range c.created[t] {
			at[t.name+"/"+o.key] = -1
		}
	}
	for x := range c.state.TombstonesSince(c.after) {
		t := tableOf(x.Table)
		if t == nil {
			continue // this kind of object is not mirrored
		}
		n++
		place, seen := at[t.name+"/"+x.Key]
		g := deletion{key: x.Key, index: x.ModifyIndex}
		if place >= 0 {
			g.last = s.lastOf(x)
		}
		if seen && place >= 0 {
			c.deleted[t][place] = g
			continue
		}
		if c.deleted[t] = append(c.deleted[t], g); !seen {
			at[t.name+"/"+x.Key] = len(c.deleted[t]) - 1
		}
	}
	return n
}

// lastOf returns the last state of a deleted object, or nil if it is already mirrored or no longer available.
func (s *session) lastOf(x *fsm.Tombstone) *object {
	removed, err := x.Removed()
	if removed == nil && err == nil {
		return nil
	}
	o, failed := objectOf(removed)
	if err := errors.Join(err, failed); err != nil {
		s.m.cfg.Logger.Error("failed to record a deleted object in the PostgreSQL mirror", "table", x.Table, "key", x.Key, "error", err)
		return nil
	}
	return &o
}

// write writes the changes. If careful is set, all rows go through the staging tables and replace existing ones.
func (s *session) write(ctx context.Context, c *changes, careful bool) error {
	if err := fault.Point("mirror.write.before"); err != nil {
		return err
	}
	c.rows = 0
	events := slices.Clone(c.events)
	for _, t := range tables {
		more, err := s.markDeleted(ctx, c, t)
		if err != nil {
			return err
		}
		events = append(events, more...)
		if err := s.writeObjects(ctx, c, t, careful); err != nil {
			return err
		}
	}
	if careful {
		if err := s.clear(ctx, c.after, events); err != nil {
			return err
		}
	}
	n, err := s.copyEvents(ctx, "deployment_events", eventColumns, events, c.after, nil)
	if err != nil {
		return err
	}
	c.rows += n
	if n, err = s.copyAudit(ctx, "audit", c.audit); err != nil {
		return err
	}
	c.rows += n
	return s.move(ctx, c.state, c.lossy)
}

func (s *session) writeObjects(ctx context.Context, c *changes, t *table, careful bool) error {
	made, changed := c.created[t], c.changed[t]
	if careful {
		made, changed = nil, append(slices.Clone(changed), made...)
	}
	if err := s.copyObjects(ctx, t.name, t, made); err != nil {
		return err
	}
	c.rows += len(made) + len(changed)
	_, _, err := s.merge(ctx, t, changed)
	return err
}

// markDeleted marks objects as deleted, first writing their last state if the mirror lacks it. It returns the deployments that
// it wrote.
func (s *session) markDeleted(ctx context.Context, c *changes, t *table) (last []*fsm.Deployment, err error) {
	gone := c.deleted[t]
	if len(gone) == 0 {
		return nil, nil
	}
	var known []object
	keys, indexes := make([]string, len(gone)), make([]int64, len(gone))
	for i, g := range gone {
		keys[i], indexes[i] = g.key, int64(g.index)
		if g.last != nil {
			known = append(known, *g.last)
			if g.last.deployment != nil {
				last = append(last, g.last.deployment)
			}
		}
	}
	if _, _, err := s.merge(ctx, t, known); err != nil {
		return nil, err
	}
	n, err := s.affected(ctx, "UPDATE "+t.name+" t SET gone_index = g.index, checksum = "+t.sum("t", "g.index")+
		" FROM unnest($1::text[], $2::bigint[]) g (key, index) WHERE t."+t.key+" = g.key AND t.gone_index IS NULL", keys, indexes)
	c.rows += n
	return last, err
}

// clear deletes rows that the mirror did not write and that would conflict with the events and audit records about to
// be written.
func (s *session) clear(ctx context.Context, after uint64, events []*fsm.Deployment) error {
	ids := make([]string, len(events))
	for i, d := range events {
		ids[i] = d.ID
	}
	if err := s.exec(ctx, "DELETE FROM deployment_events WHERE deployment = ANY($1) AND index > $2", ids, after); err != nil {
		return err
	}
	return s.exec(ctx, "DELETE FROM audit WHERE index > $1", after)
}

// move advances the mirror's index. It is the last statement of the transaction.
func (s *session) move(ctx context.Context, state *fsm.State, lossy bool) error {
	if err := fault.Point("mirror.write.after"); err != nil {
		return err
	}
	if state.Index < s.applied {
		return errs.New(errs.Internal, "cannot move the PostgreSQL mirror back from log index %d to %d", s.applied, state.Index)
	}
	sql := "UPDATE mirror_state SET applied_index = $1, log_time = to_timestamp($2::double precision / 1000), updated_at = now()"
	if lossy {
		sql += ", history_from = $1"
	}
	if err := s.exec(ctx, sql, state.Index, int64(bounded(state.LogTime))); err != nil {
		return err
	}
	if lossy {
		s.m.update(func(p *progress) { p.HistoryFrom = state.Index })
	}
	return nil
}
