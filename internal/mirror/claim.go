package mirror

import (
	"context"
	"crypto/rand"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

// claim makes the mirror this leader's: from then on nobody of an earlier term can write to it. force is for an operator who
// has everything written anew: it goes over a mirror that is ahead of the cluster.
func (s *session) claim(ctx context.Context, force bool) error {
	if s.cluster() == "" {
		return errs.New(errs.Unavailable, "there is no cluster yet to be mirrored")
	}
	if err := fault.Point("mirror.claim.before"); err != nil {
		return err
	}
	err := s.transaction(ctx, func() error { return s.take(ctx, force) })
	if err != nil {
		return s.blocked(ctx, "claim", err)
	}
	return fault.Point("mirror.claim.after")
}

func (s *session) take(ctx context.Context, force bool) error {
	h, err := s.lock(ctx)
	if err != nil {
		return err // claim looks at what the server said
	}
	state := s.m.cfg.Source.State()
	if h == nil {
		h = &head{life: rand.Text(), since: state.Index}
		s.fresh = true
		if err := s.exec(ctx, `INSERT INTO mirror_state (single, cluster_id, life, applied_index, history_from, writer_term, writer_node, updated_at)
			VALUES (true, $1, $2, 0, $3, $4, $5, now())`, s.cluster(), h.life, h.since, s.term, s.m.cfg.Node); err != nil {
			return err
		}
	} else {
		if err := s.refuse(h, state.Index, force); err != nil {
			return err
		}
		if h.applied > state.Index { // by force
			h.life, h.applied, s.fresh = rand.Text(), state.Index, true
		}
		if err := s.exec(ctx, "UPDATE mirror_state SET life = $1, applied_index = $2, writer_term = $3, writer_node = $4, updated_at = now()",
			h.life, h.applied, s.term, s.m.cfg.Node); err != nil {
			return err
		}
	}
	s.fresh = s.fresh || h.applied == 0
	s.applied = h.applied
	s.m.update(func(p *progress) { p.Life, p.Applied, p.HistoryFrom = h.life, h.applied, h.since })
	return nil
}

// refuse says why the mirror is not for this leader.
func (s *session) refuse(h *head, committed uint64, force bool) error {
	const again = "if the cluster was restored from a backup: kontiki mirror rebuild"
	switch {
	case h.cluster != s.cluster():
		return errs.New(errs.ForeignMirror, "database %s is the mirror of cluster %s, this is cluster %s", s.m.where(), h.cluster, s.cluster()).
			WithHint("give the mirror a database or a schema of its own")
	case force: // also over a later term: a cluster that was restored from a backup begins with an earlier one
		return nil
	case h.term > s.term:
		return errs.New(errs.MirrorAhead, "the mirror in database %s is written by node %s, leader of term %d; this is term %d",
			s.m.where(), h.node, h.term, s.term).WithHint(again)
	case h.applied > committed:
		return errs.New(errs.MirrorAhead, "the mirror in database %s is at log index %d, the cluster only at %d", s.m.where(), h.applied, committed).
			WithHint(again)
	}
	return nil
}

// blocked gives a failure; when it was to wait for somebody's lock, it ends those who should not have it any more.
func (s *session) blocked(ctx context.Context, doing string, err error) error {
	if stateOf(err) == stateLockTimeout {
		if ended := s.endOthers(ctx); ended != nil {
			return ended
		}
	}
	return s.m.failure(doing, err)
}

// endOthers ends the sessions of this cluster's leaders up to this one but for the present one: a process that was stopped, or a
// connection that was lost without the server's knowing, in the middle of a transaction holds the lock. A leader has one
// session at a time.
func (s *session) endOthers(ctx context.Context) error {
	mine := s.name()
	prefix := mine[:strings.LastIndexByte(mine, ' ')+1]
	return s.exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user
		AND starts_with(application_name, $1) AND substring(application_name FROM '([0-9]{1,18})$')::bigint <= $2
		AND pid <> pg_backend_pid()`, prefix, s.term)
}
