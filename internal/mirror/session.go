package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// session is the writer's life on one connection.
type session struct {
	m       *Mirror
	conn    *pgx.Conn
	term    uint64
	applied uint64          // of the mirror, as this session knows it
	state   *fsm.State      // at applied; nil when that is not at hand
	fresh   bool            // the mirror has begun from nothing: everything is to be written
	last    time.Time       // the last transaction was begun
	pass    *pass           // of comparing; it goes on in the next session of the term
	staged  map[string]bool // staging tables that this transaction has used
	backend uint32          // the server's process that has this session, 0 before the first transaction
}

// session connects, claims the mirror for the term and writes until something fails. first is done before anything else.
func (m *Mirror) session(ctx context.Context, term uint64, first *job) (err error) {
	defer func() {
		if first != nil { // it was not done
			first.reply <- outcome{err: err}
		}
	}()
	m.update(func(p *progress) {
		if p.State != StateStopped { // until it has been looked at
			p.State = StateConnecting
		}
	})
	if err := fault.Point("mirror.connect"); err != nil {
		return err
	}
	dialing, cancel := context.WithTimeout(ctx, m.cfg.Patience)
	defer cancel()
	s := &session{m: m, term: term, pass: &m.pass}
	conn, err := m.dial(dialing, s.name())
	if err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond) // the next leader waits for this
		defer cancel()
		_ = conn.Close(closing) // what is wrong with it is known already
	}()
	s.conn = conn
	if err := m.prepare(ctx, conn); err != nil {
		return s.blocked(ctx, "migrate", err)
	}
	if err := s.stages(ctx); err != nil {
		return err
	}
	if err := s.claim(ctx, first != nil); err != nil {
		return err
	}
	if first != nil {
		j := first
		first = nil
		if err := s.do(ctx, j); err != nil {
			return err
		}
	}
	return s.stream(ctx)
}

// name is the application_name of a writer's session, which tells the ones after it whom they may end. It names
// the cluster by a hash: PostgreSQL cuts what is longer than 63 bytes.
func (s *session) name() string {
	return fmt.Sprintf("kontiki %x term %d", sum(s.cluster()), s.term)
}

// stages makes the temporary tables that rows go through which may be there already. They have the mirror's own columns
// and nothing that somebody has added.
func (s *session) stages(ctx context.Context) error {
	make := func(stage, of, columns string) error {
		return s.exec(ctx, "CREATE TEMPORARY TABLE "+stage+" ON COMMIT DELETE ROWS AS SELECT "+columns+" FROM "+of+" WITH NO DATA")
	}
	for _, t := range tables {
		if err := make("stage_"+t.name, t.name, list("", t.columns)); err != nil {
			return err
		}
	}
	if err := make("stage_events", "deployment_events", list("", eventColumns)+", true AS whole"); err != nil {
		return err
	}
	return make("stage_audit", "audit", list("", auditColumns))
}

func (s *session) exec(ctx context.Context, sql string, args ...any) error {
	_, err := s.affected(ctx, sql, args...)
	return err
}

// affected runs a statement and says how many rows it changed.
func (s *session) affected(ctx context.Context, sql string, args ...any) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Patience+time.Second) // the server's own limit comes first, if it can
	defer cancel()
	tag, err := s.conn.Exec(ctx, sql, args...)
	return int(tag.RowsAffected()), s.m.failure("write to", err)
}

// head is the row of mirror_state.
type head struct {
	cluster, life, node  string
	applied, term, since uint64
	backend              uint32 // that answers
}

// lock locks the row of mirror_state until the transaction ends, and gives it; nil when there is none.
func (s *session) lock(ctx context.Context) (*head, error) {
	ctx, cancel := context.WithTimeout(ctx, s.m.cfg.Patience+time.Second)
	defer cancel()
	var h head
	err := s.conn.QueryRow(ctx, `SELECT cluster_id, life, applied_index, writer_term, writer_node, history_from, pg_backend_pid()
		FROM mirror_state FOR UPDATE`).Scan(&h.cluster, &h.life, &h.applied, &h.term, &h.node, &h.since, &h.backend)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	if s.backend != 0 && s.backend != h.backend {
		return nil, sharesSessions()
	}
	s.backend = h.backend
	return &h, nil
}

// transact runs fn in a transaction that holds the fence: nothing of it comes through unless the mirror is where this
// session left it, and this session's.
func (s *session) transact(ctx context.Context, fn func() error) error {
	return s.transaction(ctx, func() error {
		h, err := s.lock(ctx)
		if err != nil {
			return s.m.failure("lock", err)
		}
		if h == nil || h.applied != s.applied || h.term != s.term || h.cluster != s.cluster() {
			return errs.New(errs.Conflict, "the mirror in database %s is no longer where this leader left it, at log index %d", s.m.where(), s.applied)
		}
		return fn()
	})
}

func (s *session) transaction(ctx context.Context, fn func() error) error {
	if err := s.exec(ctx, "BEGIN"); err != nil {
		return err
	}
	s.staged = map[string]bool{}
	if err := fn(); err != nil {
		if !s.conn.IsClosed() {
			err = errors.Join(err, s.exec(ctx, "ROLLBACK"))
		}
		return err
	}
	if err := fault.Point("mirror.commit.before"); err != nil {
		return err
	}
	// When this fails nobody knows whether it came through: the next session reads where the mirror is.
	if err := s.exec(ctx, "COMMIT"); err != nil {
		return err
	}
	return fault.Point("mirror.commit.after")
}

func (s *session) cluster() string {
	if c := s.m.cfg.Source.State().Cluster(); c != nil {
		return c.ID
	}
	return ""
}
