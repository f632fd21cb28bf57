package mirror

import (
	"context"
	"strings"
	"time"

	"kontiki/fsm"
)

// maxCopyRows limits the rows per COPY, so that it finishes within the statement timeout.
const maxCopyRows = 20_000

// copy streams rows into a table and returns their number.
func (s *session) copy(ctx context.Context, table string, columns []string, next func(*line) bool) (int, error) {
	total := 0
	for more := true; more; {
		n := 0
		bounded := func(l *line) bool {
			if n == maxCopyRows {
				return false
			}
			if more = next(l); more {
				n++
			}
			return more
		}
		if err := s.copyOnce(ctx, table, columns, bounded); err != nil {
			return total, err
		}
		total += n
	}
	return total, nil
}

func (s *session) copyOnce(ctx context.Context, table string, columns []string, next func(*line) bool) error {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Timeout+time.Second)
	defer cancel()
	_, err := s.conn.PgConn().CopyFrom(ctx, &rows{next: next}, "COPY "+table+" ("+strings.Join(columns, ", ")+") FROM STDIN")
	if err != nil {
		if stateOf(err) == stateUnique {
			return err // not wrapped: the caller inspects the PostgreSQL error
		}
		return s.m.failure("write to", err)
	}
	return nil
}

func (s *session) copyObjects(ctx context.Context, into string, t *table, objects []object) error {
	if len(objects) == 0 {
		return nil
	}
	at := 0
	_, err := s.copy(ctx, into, t.columns, func(l *line) bool {
		if at == len(objects) {
			return false
		}
		objects[at].write(l)
		at++
		return true
	})
	return err
}

// copyEvents writes the deployments' events that have a log index greater than after. If the also callback is not nil,
// it appends an extra column to each row.
func (s *session) copyEvents(ctx context.Context, into string, columns []string, of []*fsm.Deployment, after uint64,
	also func(*line, *fsm.Deployment)) (int, error) {
	if len(of) == 0 {
		return 0, nil
	}
	d, i, ordinal := 0, -1, 0
	return s.copy(ctx, into, columns, func(l *line) bool {
		for d < len(of) {
			events := of[d].Events
			if i++; i == len(events) {
				d, i = d+1, -1
				continue
			}
			if ordinal++; i == 0 || events[i-1].Index != events[i].Index {
				ordinal = 0
			}
			if events[i].Index <= after {
				continue
			}
			event{of[d].ID, ordinal, &events[i]}.write(l)
			if also != nil {
				also(l, of[d])
			}
			return true
		}
		return false
	})
}

func (s *session) copyAudit(ctx context.Context, into string, records []record) (int, error) {
	if len(records) == 0 {
		return 0, nil
	}
	at := 0
	return s.copy(ctx, into, auditColumns, func(l *line) bool {
		if at == len(records) {
			return false
		}
		records[at].write(l)
		at++
		return true
	})
}
