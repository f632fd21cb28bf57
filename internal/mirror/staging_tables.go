package mirror

import (
	"context"
	"fmt"
	"strings"

	"kontiki/fsm"
)

// stage fills the table's staging table with the objects' rows.
func (s *session) stage(ctx context.Context, t *table, objects []object) error {
	if err := s.clean(ctx, "stage_"+t.name); err != nil {
		return err
	}
	return s.copyObjects(ctx, "stage_"+t.name, t, objects)
}

// clean empties a staging table if the current transaction has already used it. Otherwise the table is empty anyway,
// because every transaction ends by emptying all staging tables.
func (s *session) clean(ctx context.Context, stage string) error {
	if s.staged[stage] {
		return s.exec(ctx, "TRUNCATE "+stage)
	}
	s.staged[stage] = true
	return nil
}

// merge upserts the objects' rows and returns how many were missing and how many differed.
func (s *session) merge(ctx context.Context, t *table, objects []object) (missing, differing int, err error) {
	if len(objects) == 0 {
		return 0, 0, nil
	}
	if err := s.stage(ctx, t, objects); err != nil {
		return 0, 0, err
	}
	return s.counts(ctx, t.upsert())
}

// counts runs an upsert and returns the number of inserted and updated rows.
func (s *session) counts(ctx context.Context, insert string, args ...any) (missing, differing int, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Timeout)
	defer cancel()
	err = s.conn.QueryRow(ctx, "WITH written AS ("+insert+" RETURNING (t.xmax = 0) AS fresh) SELECT count(*) FILTER (WHERE fresh), count(*) FILTER (WHERE NOT fresh) FROM written",
		args...).Scan(&missing, &differing)
	return missing, differing, s.m.failure("write to", err)
}

// upsert returns the SQL that inserts the staged rows and updates those that differ.
func (t *table) upsert() string {
	return fmt.Sprintf(`INSERT INTO %s AS t (%s) SELECT %s FROM stage_%s ON CONFLICT (%s) DO UPDATE SET (%s, gone_index, checksum) = ROW(%s, NULL, NULL)
		WHERE (%s, t.gone_index, t.checksum) IS DISTINCT FROM (%s, NULL::bigint, NULL::bytea)`,
		t.name, list("", t.columns), list("", t.columns), t.name, t.key, list("", t.columns), list("EXCLUDED.", t.columns),
		list("t.", t.columns), list("EXCLUDED.", t.columns))
}

// sum returns the SQL for a row's checksum, given the table alias and the index at which the object was deleted.
func (t *table) sum(alias, gone string) string {
	return fmt.Sprintf("substring(sha256(convert_to(ROW(%s, %s)::text, 'UTF8')) from 1 for %d)", list(alias+".", t.columns), gone, sumBytes)
}

// span is the key range [low, high). An empty bound means unbounded.
type span struct{ low, high string }

// where returns the SQL condition for the span, and its arguments.
func (x span) where(column string, args ...any) (string, []any) {
	var b strings.Builder
	if x.low != "" {
		args = append(args, x.low)
		fmt.Fprintf(&b, " AND %s >= $%d", column, len(args))
	}
	if x.high != "" {
		args = append(args, x.high)
		fmt.Fprintf(&b, " AND %s < $%d", column, len(args))
	}
	return b.String(), args
}

// chunkRows is how many objects are compared at a time.
const chunkRows = 500

// chunk is a key range of a table and the state's objects in it.
type chunk struct {
	*table
	span
	objects []object
	next    string // cursor of the next chunk; "" when this is the last
}

// chunk returns the chunk that starts at cursor; "" is the first.
func (t *table) chunk(state *fsm.State, cursor string) chunk {
	c := chunk{table: t}
	for o := range t.page(state, cursor) {
		if len(c.objects) == chunkRows {
			c.next = o.key
			if t.down {
				c.next = c.objects[chunkRows-1].key
			}
			break
		}
		c.objects = append(c.objects, o)
	}
	c.span = span{low: cursor, high: c.next}
	if t.down {
		c.span = span{low: c.next, high: cursor}
	}
	return c
}

// settle makes the chunk's rows match the state. While the mirror is catching up, a row without an object in the state
// is marked as deleted, because the cluster may have deleted the object in the meantime. At other times, such a row is
// removed if the mirror did not write it.
func (s *session) settle(ctx context.Context, c chunk, state *fsm.State, catchingUp bool) (found Verification, err error) {
	if err := s.stage(ctx, c.table, c.objects); err != nil {
		return found, err
	}
	missing, differing, err := s.counts(ctx, c.upsert())
	if err != nil {
		return found, err
	}
	found.Missing, found.Differing = uint64(missing), uint64(differing)
	if !catchingUp {
		if found.Foreign, err = s.deleteForeign(ctx, c); err != nil {
			return found, err
		}
	}
	where, args := c.where("t."+c.key, state.Index)
	n, err := s.affected(ctx, "UPDATE "+c.name+" t SET gone_index = $1, checksum = "+c.sum("t", "$1::bigint")+" WHERE t.gone_index IS NULL"+where+
		" AND NOT EXISTS (SELECT FROM stage_"+c.name+" s WHERE s."+c.key+" = t."+c.key+")", args...)
	if err != nil {
		return found, err
	}
	if !catchingUp {
		found.Foreign += uint64(n)
	}
	if c.table == deployments {
		err = s.settleEvents(ctx, c, &found)
	}
	return found, err
}

// deleteForeign deletes the rows in the chunk that the mirror did not write: those with neither an object in the state nor a
// deletion checksum.
func (s *session) deleteForeign(ctx context.Context, c chunk) (uint64, error) {
	where, args := c.where("t." + c.key)
	gone := "DELETE FROM " + c.name + " t WHERE t.gone_index IS NULL AND t.checksum IS NULL" + where +
		" AND NOT EXISTS (SELECT FROM stage_" + c.name + " s WHERE s." + c.key + " = t." + c.key + ")"
	if c.table != deployments {
		n, err := s.affected(ctx, gone, args...)
		return uint64(n), err
	}
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Timeout)
	defer cancel()
	var n uint64
	err := s.conn.QueryRow(ctx, "WITH gone AS ("+gone+" RETURNING t.id), events AS (DELETE FROM deployment_events e USING gone WHERE e.deployment = gone.id) SELECT count(*) FROM gone",
		args...).Scan(&n)
	return n, s.m.failure("compare with", err)
}

// settleEvents makes the mirrored timelines of the chunk's deployments match the state. If the state has truncated a
// timeline, the mirror's additional events are kept.
func (s *session) settleEvents(ctx context.Context, c chunk, found *Verification) error {
	if err := s.clean(ctx, "stage_events"); err != nil {
		return err
	}
	of := make([]*fsm.Deployment, len(c.objects))
	var all, whole, cut []string
	for i, o := range c.objects {
		all = append(all, o.key)
		if of[i] = o.deployment; of[i].WholeTimeline() {
			whole = append(whole, o.key)
		} else {
			cut = append(cut, o.key)
		}
	}
	also := func(l *line, d *fsm.Deployment) { l.boolean(d.WholeTimeline()) }
	if _, err := s.copyEvents(ctx, "stage_events", append(eventColumns[:len(eventColumns):len(eventColumns)], "whole"), of, 0, also); err != nil {
		return err
	}
	if err := s.exec(ctx, rewordEvents, all); err != nil {
		return err
	}
	missing, differing, err := s.counts(ctx, upsertEvents)
	if err != nil {
		return err
	}
	extra, err := s.affected(ctx, `DELETE FROM deployment_events e USING stage_deployments d WHERE e.deployment = d.id AND e.index >= d.create_index
		AND e.deployment = ANY($1) AND NOT EXISTS (SELECT FROM stage_events s WHERE (s.deployment, s.index, s.ordinal) = (e.deployment, e.index, e.ordinal))`, whole)
	found.Missing += uint64(missing)
	found.Differing += uint64(differing)
	found.Foreign += uint64(extra)
	if err == nil && len(cut) > 0 {
		err = s.settleCut(ctx, cut, found)
	}
	if err != nil {
		return err
	}
	return s.checkEvents(ctx, all, cut, found)
}

// checkEvents verifies the checksums of events that the state no longer has: those of truncated timelines, and those of
// an earlier deployment with the same ID.
func (s *session) checkEvents(ctx context.Context, all, cut []string, found *Verification) error {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Timeout)
	defer cancel()
	var altered uint64
	err := s.conn.QueryRow(ctx, `SELECT count(*) FROM deployment_events e JOIN stage_deployments d ON d.id = e.deployment
		WHERE e.deployment = ANY($1) AND (e.index < d.create_index OR e.deployment = ANY($2)) AND e.checksum <> `+eventSum, all, cut).Scan(&altered)
	found.Altered += altered
	return s.m.failure("compare with", err)
}

// rewordEvents updates the messages that another version of Kontiki has written, so that they do not count as modified: such
// a row has a valid checksum. It skips a log entry of which the state has only some events, because their ordinals differ.
// $1 lists the staged deployments. Without it, PostgreSQL reads the whole table for each chunk, because it has no statistics of the staging table.
const rewordEvents = `UPDATE deployment_events e SET message = s.message, checksum = s.checksum FROM stage_events s
	WHERE e.deployment = ANY($1) AND (e.deployment, e.index, e.ordinal) = (s.deployment, s.index, s.ordinal)
	AND CASE WHEN e.message <> s.message THEN e.checksum = ` + eventSum + `
	AND (SELECT count(*) FROM deployment_events x WHERE (x.deployment, x.index) = (s.deployment, s.index))
	  = (SELECT count(*) FROM stage_events x WHERE (x.deployment, x.index) = (s.deployment, s.index)) END`

var upsertEvents = fmt.Sprintf(`INSERT INTO deployment_events AS t (%s) SELECT %s FROM stage_events WHERE whole ON CONFLICT (deployment, index, ordinal)
	DO UPDATE SET (%s) = ROW(%s) WHERE (%s) IS DISTINCT FROM (%s)`, list("", eventColumns), list("", eventColumns), list("", eventColumns),
	list("EXCLUDED.", eventColumns), list("t.", eventColumns), list("EXCLUDED.", eventColumns))

// settleCut inserts the missing events of truncated timelines, and replaces altered events that the state still has.
func (s *session) settleCut(ctx context.Context, of []string, found *Verification) error {
	altered, err := s.affected(ctx, `DELETE FROM deployment_events e WHERE e.deployment = ANY($1) AND e.checksum <> `+eventSum+`
		AND EXISTS (SELECT FROM stage_events s WHERE s.deployment = e.deployment AND s.index = e.index)`, of)
	if err != nil {
		return err
	}
	written, err := s.affected(ctx, `INSERT INTO deployment_events (`+list("", eventColumns)+`)
		SELECT s.deployment, s.index, coalesce((SELECT max(e.ordinal) + 1 FROM deployment_events e WHERE e.deployment = s.deployment AND e.index = s.index), 0)
		       + row_number() OVER (PARTITION BY s.deployment, s.index ORDER BY s.ordinal) - 1, `+list("s.", eventColumns[3:])+`
		FROM stage_events s WHERE NOT s.whole AND NOT EXISTS
		     (SELECT FROM deployment_events e WHERE e.deployment = s.deployment AND e.index = s.index AND e.checksum = s.checksum)`)
	if err != nil {
		return err
	}
	found.Differing += uint64(altered)
	found.Missing += uint64(max(written-altered, 0))
	return nil
}
