//go:build linux

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
)

// sqlPatience is how long a standby may refuse SQL before the supervisor does without. After a restart, it refuses
// SQL until the primary has ended any transaction with many subtransactions.
const sqlPatience = 3 * time.Second

// fence stops the standby's receiver, and reports the end of its WAL once that is final.
func (m *member) fence(ctx context.Context) error {
	if err := m.configure(config{}); err != nil {
		return err
	}
	if m.server.fenced.Timeline == 0 {
		m.server.inconsistent, m.server.unreplayed = false, false
		position, err := m.drain(ctx)
		if err != nil {
			return err
		}
		m.server.fenced = position
		if err := fault.Point("postgres.fence.after"); err != nil {
			return err
		}
	}
	m.r.Fenced, m.r.Position, m.r.Inconsistent, m.r.Unreplayed = true, m.server.fenced, m.server.inconsistent, m.server.unreplayed
	return nil
}

// drain returns the end of the standby's WAL, or errStarting if the standby may still receive or replay more.
func (m *member) drain(ctx context.Context) (fsm.WALPosition, error) {
	// A session that begins with the empty setting shows that the startup process has been told to reload. That process
	// ends the receiver before it waits to retry, and reloads before it starts another.
	m.disconnect()
	attempt, cancel := context.WithTimeout(ctx, sqlPatience)
	defer cancel()
	idle, err := m.queryUntil(attempt, `select 1 from pg_stat_activity where backend_type = 'startup' and wait_event = 'RecoveryRetrieveRetryInterval'
		and (select setting = '' from pg_settings where name = 'primary_conninfo')`)
	if err != nil {
		return m.drainWithoutSQL(ctx, err)
	}
	m.failingAt = time.Time{}
	if err := m.checkLimits(ctx); err != nil {
		return fsm.WALPosition{}, err
	}
	v, err := m.query(ctx, "select pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn() where not exists (select from pg_stat_wal_receiver)")
	if err != nil {
		return fsm.WALPosition{}, err
	} else if idle[0] == "" || v[1] == "" {
		return fsm.WALPosition{}, errStarting
	}
	position, err := m.replayed(ctx, v[1])
	// After a restart, the received position is too low, but the wait shows that the local WAL has been replayed.
	if err != nil || position.LSN >= parseLSN(v[0]) {
		return position, err
	}
	// Either replay has not caught up, or the last record is incomplete.
	c, err := m.readControl(ctx)
	if err != nil {
		return fsm.WALPosition{}, err
	}
	end, err := m.scanWAL(ctx, c)
	if err == nil && position.Compare(end) < 0 {
		err = errStarting
	}
	return position, err
}

// replayed adds the timeline that is being replayed to an LSN. Only the replication protocol reports it.
func (m *member) replayed(ctx context.Context, lsn string) (fsm.WALPosition, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := m.connect(ctx, "replication=true")
	if err != nil {
		return fsm.WALPosition{}, err
	}
	defer hangUp(conn)
	system, err := execute(ctx, conn, "IDENTIFY_SYSTEM")
	if err != nil {
		return fsm.WALPosition{}, err
	}
	// Read the LSN again: the pair is valid only if replay has not moved meanwhile.
	if again, err := m.query(ctx, "select pg_last_wal_replay_lsn()"); err != nil || again[0] != lsn {
		return fsm.WALPosition{}, errors.Join(errStarting, err)
	}
	return fsm.WALPosition{Timeline: uint32(number(system[1])), LSN: parseLSN(lsn)}, nil
}

func (m *member) drainWithoutSQL(ctx context.Context, cause error) (fsm.WALPosition, error) {
	if m.failingAt.IsZero() {
		m.failingAt = time.Now()
	}
	if time.Since(m.failingAt) < sqlPatience && !errors.Is(cause, context.DeadlineExceeded) || ctx.Err() != nil {
		return fsm.WALPosition{}, errStarting
	}
	if m.server.received { // only a restart proves that the receiver is gone
		m.stop(time.Second)
		m.notify()
		return fsm.WALPosition{}, errStarting
	}
	logger.Printf("reading the position without SQL: %v", cause)
	m.server.unreplayed = true
	c, err := m.readControl(ctx)
	if err != nil {
		return fsm.WALPosition{}, err
	}
	end, err := m.scanWAL(ctx, c)
	switch {
	case errors.Is(err, errWALMissing) && m.State == fsm.MemberEligible:
		if again, _ := m.readControl(ctx); again.redo == c.redo { // otherwise, a restartpoint has just removed it
			err = damage{err}
		}
		return end, err
	case err != nil || end.Compare(c.minRecovery) >= 0:
		return end, err
	case m.State == fsm.MemberEligible:
		return end, damaged("the WAL ends at %s, before the data is consistent", end)
	}
	m.server.inconsistent = true
	return c.minRecovery, nil // pg_rewind has copied pages up to here
}

// checkLimits restarts a standby that has paused replay because the primary has raised a limit. It would go on
// acknowledging commits, but crash when it is promoted.
func (m *member) checkLimits(ctx context.Context) error {
	v, err := m.query(ctx, "select pg_get_wal_replay_pause_state()")
	if err != nil || v[0] == "not paused" {
		return err
	}
	logger.Print("replay is paused; restarting the standby with the primary's limits")
	m.stop(standbyStop)
	m.notify()
	return errStarting
}

// progress tracks whether a standby that is behind a reachable primary is getting closer.
type progress struct {
	slot, replayed, segment uint64
	at                      time.Time
}

// A standby without progress for this long is replaced. Usually the primary has removed the WAL that it needs.
const (
	stallLimit           = 20 * time.Second
	stallLimitWithoutSQL = 10 * time.Minute // for one segment of its own WAL
)

// follow streams from the epoch's primary, after checking that the standby has no WAL that the primary lacks.
func (m *member) follow(ctx context.Context) error {
	p := m.upstream.lastProbe()
	// Without a primary, the position is for an operator who may have to accept a loss.
	if m.state.Following != m.Epoch || p.address == "" {
		if err := m.fence(ctx); err != nil || p.address == "" {
			return err
		}
		if position := m.r.Position; position.Timeline != m.Epoch && !p.history.contains(position) {
			if m.r.Diverged = true; m.State == fsm.MemberEligible {
				return nil // it must first stop counting in promotions
			}
			return m.rewind(ctx, p.address)
		}
		m.r.Fenced = false
		if err := m.switchTimeline(p.history); err != nil || m.server == nil {
			return err
		}
	}
	// Only a server that has responded as the epoch's primary gets acknowledgements.
	c := config{primary: m.conninfo(p.address) + libpqOptions + " application_name=" + m.Member, slot: slotPrefix + m.Member}
	m.server.received, m.server.fenced = true, fsm.WALPosition{}
	if err := errors.Join(m.writePassword(), m.configure(c)); err != nil {
		return err
	}
	return m.observeStandby(ctx, p)
}

func (m *member) switchTimeline(h history) error {
	own, walDir := m.r.Position.Timeline, m.inData("pg_wal")
	known, err := realHistories(walDir)
	if err != nil {
		return err
	}
	// A server that is headed for an abandoned timeline cannot change course.
	if slices.ContainsFunc(known, func(t uint32) bool { return t > own && t != m.Epoch && h.index(t) < 0 }) {
		m.stop(standbyStop)
		m.notify()
	}
	if err := installHistory(walDir, own, m.Epoch, h); err != nil {
		return err
	}
	if err := fault.Point("postgres.follow.before"); err != nil {
		return err
	}
	return m.save(func(st *state) { st.Following = m.Epoch })
}

func (m *member) observeStandby(ctx context.Context, p probe) error {
	v, err := m.query(ctx, `select pg_last_wal_replay_lsn(), (select received_tli from pg_stat_wal_receiver where status = 'streaming'),
		pg_get_wal_replay_pause_state(), pg_last_wal_receive_lsn()`)
	limit, now := stallLimit, progress{slot: p.ownSlot, at: m.progress.at}
	if err == nil {
		now.replayed = parseLSN(v[0])
	} else {
		limit, now.segment = stallLimitWithoutSQL, max(m.progress.segment, m.server.replayedSegment()) // a restart replays the same segments
	}
	replayed := now.replayed
	if now.at.IsZero() || now != m.progress || min(p.ownSlot, replayed) >= p.flushed || m.upstream.silence() > time.Second || m.r.DiskFull {
		now.at = time.Now()
		m.progress = now
	}
	// A receiver that has been connected, but stuck, may reconnect and catch up.
	if err == nil && v[1] != "" && time.Since(m.progress.at) > limit/2 {
		m.progress.at = time.Now().Add(-limit / 2)
	}
	if time.Since(m.progress.at) > limit {
		return damaged("cannot stream from the primary, which may have removed the WAL that it needs")
	}
	if err != nil {
		return err
	}
	if v[2] != "not paused" {
		return m.checkLimits(ctx)
	}
	// The standby's WAL is a prefix of the primary's, so the primary's history gives its timeline.
	m.r.Position = fsm.WALPosition{Timeline: m.Epoch, LSN: replayed}
	if i := slices.IndexFunc(p.history, func(end fsm.WALPosition) bool { return replayed <= end.LSN }); i >= 0 {
		m.r.Position.Timeline = p.history[i].Timeline
	} else {
		m.r.Received = parseLSN(v[3])
	}
	reached := m.upstream.silence() < sqlPatience || m.Phase == fsm.GroupSwitching // a primary that shuts down refuses probes, but still streams
	m.r.Ready, m.r.Lag = number(v[1]) == uint64(m.Epoch) && reached, p.flushed-min(replayed, p.flushed)
	return m.keepSlots(ctx, "'"+formatLSN(p.oldestSlot)+"'")
}

// copyPrimary fills the empty volume of a new member.
func (m *member) copyPrimary(ctx context.Context) error {
	if m.Leads() {
		return damaged("the copy of the primary did not finish")
	}
	if m.r.Role = failover.Copying; m.upstream == nil {
		return nil
	}
	p := m.upstream.lastProbe()
	if time.Now().Before(m.nextStart) {
		return m.copyErr
	}
	if p.ownSlot == 0 || m.upstream.silence() > time.Second {
		return nil
	}
	if err := errors.Join(m.writePassword(), m.save(func(st *state) { st.Changing = failover.Copying })); err != nil {
		return err
	}
	if err := removeMatching(m.data, func(string) bool { return true }); err != nil { // an earlier attempt
		return err
	}
	if err := m.checkRoom(ctx, p.address); err != nil {
		return err
	}
	logger.Printf("copying the primary into member %s", m.Member)
	m.announce(failover.Copying)
	var full atomic.Bool
	stopBeforeFull := func(p *process) { // the copy includes the WAL that is written meanwhile, which checkRoom cannot know
		for !p.await(busyInterval) {
			if free, total, err := disk.Space(m.data); err == nil && free < copyReserve(total)/2 {
				full.Store(true)
				p.kill()
			}
		}
	}
	_, err := m.children.runWatched(ctx, stopBeforeFull, m.program("pg_basebackup"), "--pgdata", m.data, "--dbname", m.conninfo(p.address)+libpqOptions, "--no-password",
		"--checkpoint", "fast", "--slot", slotPrefix+m.Member, "--no-manifest")
	if err == nil {
		err = fault.Point("postgres.copy.after")
	} else if full.Load() {
		err = errors.New("the disk has no room for the primary's data and the WAL that is written during the copy: delete stale volumes or other data")
	}
	if err != nil {
		if ctx.Err() == nil {
			m.crashes, m.copyErr = m.crashes+1, err
			m.nextStart = time.Now().Add(min(time.Second<<min(m.crashes-1, 8), 5*time.Minute))
		}
		return errors.Join(err, removeMatching(m.data, func(string) bool { return true })) // it may have filled the disk
	}
	m.crashes = 0
	m.notify()
	return m.save(func(st *state) { st.Changing, st.Following = "", m.Epoch })
}

// checkRoom returns an error if a copy of the primary would fill the disk, which other containers use too.
func (m *member) checkRoom(ctx context.Context, address string) error {
	conn, err := m.connectPrimary(ctx, m.Order, address, "options='-c statement_timeout=0'")
	if err != nil {
		return err
	}
	defer hangUp(conn)
	size, err := execute(ctx, conn, "select sum(pg_database_size(oid)) from pg_database")
	if err != nil {
		return err
	}
	free, total, err := disk.Space(m.data)
	if needed := int64(number(size[0])) + copyReserve(total); err == nil && free < needed {
		return fmt.Errorf("copying the primary requires %d MB, but the disk has %d MB free: delete stale volumes or other data", needed>>20, free>>20)
	}
	return nil
}

// copyReserve returns how many bytes a copy of the primary leaves free on a disk of the given size.
func copyReserve(total int64) int64 { return max(almostFull, disk.ReserveOf(total)) }
