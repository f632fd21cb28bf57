//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
)

// An interrupted rewind destroys the data, so pg_rewind is killed only if it is idle for this long. The shorter limit applies once
// its epoch has ended or its container has been told to stop.
const (
	rewindIdleLimit         = 10 * time.Minute
	rewindIdleLimitStopping = 20 * time.Second
)

// rewindMarker is the content of PG_VERSION during a rewind. pg_rewind ignores that file, and PostgreSQL refuses to start with it.
// Unlike the supervisor's state, it stays with the data if that is copied or used without a supervisor.
const rewindMarker = "incomplete-rewind"

// rewind undoes the WAL that the primary does not have. The member is not eligible.
func (m *member) rewind(ctx context.Context, address string) error {
	// The position may have been read without SQL. Until crash recovery ends, the control file does not say how far the data has
	// changed, so pg_rewind would miss the pages that were written after the last checkpoint.
	if c, err := m.readControl(ctx); err != nil || c.state != "in archive recovery" {
		return cmp.Or(err, errStarting)
	}
	conn, err := m.connectPrimary(ctx, m.Order, address, "options='-c statement_timeout=0'")
	if err != nil {
		return err
	}
	defer hangUp(conn)
	logger.Printf("rewinding member %s from %s", m.Member, m.r.Position)
	m.r.Fenced = false
	m.announce(failover.Rewinding) // only with a primary, because updates wait for this role to end
	// Before version 16, pg_rewind takes each side's timeline from its last checkpoint.
	if _, err := execute(ctx, conn, "checkpoint"); err != nil {
		return err
	}
	// The server has replayed its WAL as a standby, so pg_rewind need not run crash recovery. The restartpoint makes the
	// shutdown record how far it got.
	m.checkpoint(ctx, time.Minute)
	m.stop(time.Minute)
	c, err := m.readControl(ctx)
	switch {
	case err != nil:
		return err
	case c.state != "shut down in recovery" && c.state != "shut down":
		return errors.New("the standby did not shut down cleanly")
	case m.major < 16 && c.redo.Timeline != m.r.Position.Timeline:
		return m.giveUp(errors.New("cannot be rewound, because its timeline has no checkpoint"))
	}
	return m.runRewind(ctx, address)
}

// runRewind runs pg_rewind on the stopped server's data, which is marked as unusable meanwhile.
func (m *member) runRewind(ctx context.Context, address string) error {
	if err := m.writePassword(); err != nil {
		return err
	}
	if err := m.save(func(st *state) { st.Changing = failover.Rewinding }); err != nil {
		return err
	}
	if err := m.writeVersion(rewindMarker); err != nil {
		return errors.Join(err, m.endRewind(m.state.Following))
	}
	if err := fault.Point("postgres.rewind.before"); err != nil {
		return err
	}
	watch := func(p *process) {
		if stalls(ctx, p.done, p.activity) {
			logger.Print("pg_rewind is making no progress; terminating it")
			p.kill()
		}
	}
	// The session is idle while pg_rewind reads the local files and WAL.
	source := m.conninfo(address) + libpqOptions + " dbname=postgres options='-c jit=off -c idle_session_timeout=0'"
	out, err := m.children.runWatched(context.WithoutCancel(ctx), watch, m.program("pg_rewind"), "--target-pgdata", m.data, "--source-server", source, "--no-ensure-shutdown", "--progress")
	switch {
	case errors.Is(err, syscall.ENOMEM), errors.Is(err, syscall.EAGAIN), err != nil && strings.HasPrefix(out, "pg_rewind: error: connection to server"): // nothing has changed
		return errors.Join(err, m.endRewind(m.state.Following))
	case err != nil && (!strings.Contains(out, "connected to server") || strings.Contains(out, "need to copy")): // it prints the latter before it writes
		return m.giveUp(err)
	case err != nil || !exists(m.inData("backup_label")): // nothing has changed, so the stale volume stays usable
		return errors.Join(m.giveUp(cmp.Or(err, fmt.Errorf("pg_rewind found nothing to do: %s", out))), m.writeVersion(strconv.Itoa(m.major)))
	}
	if err := fault.Point("postgres.rewind.after"); err != nil {
		return err
	}
	m.notify()
	return m.endRewind(m.Epoch)
}

// endRewind marks the data as usable again.
func (m *member) endRewind(following uint32) error {
	if err := m.writeVersion(strconv.Itoa(m.major)); err != nil {
		return err
	}
	return m.save(func(st *state) { st.Changing, st.Following = "", following })
}

func (m *member) writeVersion(content string) error {
	return disk.Replace(m.inData("PG_VERSION"), []byte(content+"\n"))
}

// stalls waits until done is closed. It returns true before that if activity has not changed for the idle limit.
func stalls(ctx context.Context, done <-chan struct{}, activity func() string) bool {
	last, at := activity(), time.Now()
	for {
		select {
		case <-done:
			return false
		case <-time.After(time.Second):
		}
		if now := activity(); now != last {
			last, at = now, time.Now()
		}
		if idle := time.Since(at); idle >= rewindIdleLimit || idle >= rewindIdleLimitStopping && ctx.Err() != nil {
			return true
		}
	}
}
