package mirror

import (
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// writeFullCopy writes the complete state in one transaction, regardless of what the mirror contains, and advances the
// mirror to the state's index. Rows of deleted objects are kept.
func (s *session) writeFullCopy(ctx context.Context) (int, error) {
	taken := time.Now()
	state := s.m.cfg.Source.State()
	total := 0
	err := s.transact(ctx, func() error {
		empty, err := s.empty(ctx)
		if err != nil {
			return err
		}
		c := s.changes(state)
		if empty {
			total, err = s.fill(ctx, c)
		} else {
			total, err = s.replace(ctx, c)
		}
		if err != nil {
			return err
		}
		return s.move(ctx, state, c.lossy || s.fresh)
	})
	if err != nil {
		return 0, s.m.failure("write to", err)
	}
	s.applied, s.state, s.fresh, s.last = state.Index, state, false, taken
	s.m.written(s.applied, total, taken)
	return total, nil
}

// empty reports whether the tables have no rows.
func (s *session) empty(ctx context.Context) (empty bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Timeout)
	defer cancel()
	err = s.conn.QueryRow(ctx, `SELECT NOT (EXISTS (SELECT FROM projects) OR EXISTS (SELECT FROM nodes) OR EXISTS (SELECT FROM repairs) OR
		EXISTS (SELECT FROM deployments) OR EXISTS (SELECT FROM deployment_events) OR EXISTS (SELECT FROM audit))`).Scan(&empty)
	return empty, s.m.failure("inspect", err)
}

// fill copies everything into empty tables, including the deleted objects that the cluster has retained for the mirror.
func (s *session) fill(ctx context.Context, c *changes) (total int, err error) {
	withEvents := slices.Collect(c.state.Deployments(""))
	for _, t := range tables {
		deleted, err := s.markDeleted(ctx, c, t)
		if err != nil {
			return total, err
		}
		withEvents = append(withEvents, deleted...)
		next, stop := iter.Pull(iter.Seq[object](t.page(c.state, "")))
		n, err := s.copy(ctx, t.name, t.columns, func(l *line) bool {
			o, ok := next()
			if ok {
				o.write(l)
			}
			return ok
		})
		stop()
		if err != nil {
			return total, err
		}
		total += n
		if err := afterFullCopy(t.name); err != nil {
			return total, err
		}
	}
	n, err := s.copyEvents(ctx, "deployment_events", eventColumns, withEvents, 0, nil)
	if err != nil {
		return total, err
	}
	total += n
	records, _ := s.records(c.state, 0)
	n, err = s.copyAudit(ctx, "audit", records)
	return total + n, err
}

// afterFullCopy is the fault point after a table's full copy. The names are literals so that tools can list them.
func afterFullCopy(table string) error {
	switch table {
	case "projects":
		return fault.Point("mirror.whole.projects")
	case "nodes":
		return fault.Point("mirror.whole.nodes")
	case "deployments":
		return fault.Point("mirror.whole.deployments")
	case "repairs":
		return fault.Point("mirror.whole.repairs")
	}
	return nil
}

// records returns the available audit records with a log index greater than after. If the oldest of them have been
// dropped, it returns only those after the index from, where the records are complete. Otherwise from equals after.
func (s *session) records(state *fsm.State, after uint64) (records []record, from uint64) {
	all := s.m.cfg.Source.AuditSince(after)
	from = max(after, s.m.cfg.Source.AuditFrom()) // call AuditFrom after AuditSince, because records may be dropped between the calls
	first := slices.IndexFunc(all, func(a fsm.Audit) bool { return a.Index > from })
	if first < 0 {
		return nil, from
	}
	return recordsOf(all[first:], state.Index), from
}

// replace makes non-empty tables match the state, chunk by chunk.
func (s *session) replace(ctx context.Context, c *changes) (total int, err error) {
	for _, t := range tables {
		last, err := s.markDeleted(ctx, c, t)
		if err != nil {
			return total, err
		}
		if err := s.clear(ctx, c.after, last); err != nil {
			return total, err
		}
		if _, err := s.copyEvents(ctx, "deployment_events", eventColumns, last, c.after, nil); err != nil {
			return total, err
		}
		for cursor, more := "", true; more; {
			part := t.chunk(c.state, cursor)
			if _, err := s.settle(ctx, part, c.state, true); err != nil {
				return total, err
			}
			total += len(part.objects)
			for _, o := range part.objects {
				if o.deployment != nil {
					total += len(o.deployment.Events)
				}
			}
			cursor, more = part.next, part.next != ""
		}
		if err := afterFullCopy(t.name); err != nil {
			return total, err
		}
	}
	records, from := s.records(c.state, 0) // a restored cluster has advanced beyond its backup, so c.after alone would keep lost records
	if _, err := s.settleAudit(ctx, records, int64(min(from, c.after)), math.MaxInt64); err != nil {
		return total, err
	}
	return total + len(records), nil
}
