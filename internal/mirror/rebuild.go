package mirror

import (
	"context"
	"time"
)

// Rebuilt is the result of Rebuild.
type Rebuilt struct {
	Applied uint64  `json:"applied_index"`
	Rows    int     `json:"rows"` // number of rows in the state, including correct rows that were not rewritten
	Took    float64 `json:"took"` // duration in seconds
}

// Rebuild rewrites the whole state in one transaction, keeping the rows of deleted objects. It also resets a mirror
// that is ahead of a cluster restored from an older backup. It returns Verify's errors, or ForeignMirror or
// SchemaMismatch if the database must not be written to.
func (m *Mirror) Rebuild(ctx context.Context) (Rebuilt, error) {
	o, err := m.request(ctx, true)
	return o.rebuilt, err
}

func (s *session) rebuild(ctx context.Context) (Rebuilt, error) {
	began := time.Now()
	s.m.update(func(p *progress) { p.State = StateCatchingUp })
	rows, err := s.writeFullCopy(ctx)
	if err != nil {
		return Rebuilt{}, err
	}
	s.m.update(func(p *progress) { p.State = StateStreaming })
	return Rebuilt{Applied: s.applied, Rows: rows, Took: time.Since(began).Seconds()}, nil
}
