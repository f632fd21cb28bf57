//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
)

// adopt starts the first member of a group as an ordinary server.
func (m *member) adopt(ctx context.Context) error {
	if m.server == nil {
		if time.Now().Before(m.nextStart) {
			return errors.New("PostgreSQL has exited and will be restarted")
		}
		if err := m.adoptData(ctx); err != nil {
			return err
		}
		if err := m.start(launch{}); err != nil {
			return err
		}
	}
	if _, err := m.observePrimary(ctx, m.Password, &m.r); err != nil {
		return err
	}
	// Files of later timelines are from an abandoned branch, and their numbers will be used again.
	timeline := m.r.Position.Timeline
	if err := removeMatching(m.inData("pg_wal"), func(name string) bool { return timelineOf(name) > timeline }); err != nil {
		return err
	}
	if err := m.save(func(st *state) { st.Promoted = timeline }); err != nil {
		return err
	}
	if err := m.configure(config{clients: true, baseBacklog: m.server.baseBacklog}); err != nil {
		return err
	}
	m.r.Ready = true
	return nil
}

// promote begins the one promotion that the member may attempt in this epoch.
func (m *member) promote(ctx context.Context) error {
	if m.server.lowersLimit() { // only a primary can do that
		m.stop(standbyStop)
		if err := m.startMember(ctx, launch{standby: true, cold: true}); err != nil || m.server == nil {
			return err
		}
	}
	c, err := m.readControl(ctx)
	if err != nil {
		return err
	}
	if m.serverStatus(m.server.pid) == "" {
		return errStarting
	}
	if err := fault.Point("postgres.promote.before"); err != nil {
		return err
	}
	if err := m.save(func(st *state) { st.Promoted = m.Epoch }); err != nil {
		return err
	}
	// The server has chosen the timeline to replay only once it is a standby, and a placeholder must not be that choice.
	if err := m.awaitStandby(ctx); err != nil {
		return err
	}
	if err := addPlaceholders(m.inData("pg_wal"), c.redo.Timeline, m.Epoch); err != nil {
		return err
	}
	if err := fault.Point("postgres.promote.placeholders"); err != nil {
		return err
	}
	logger.Printf("promoting member %s in epoch %d", m.Member, m.Epoch)
	m.server.primary = true
	return m.lead(ctx)
}

// awaitStandby waits until the server has begun to replay WAL.
func (m *member) awaitStandby(ctx context.Context) error {
	for m.server.fenced.Timeline == 0 {
		if status := m.serverStatus(m.server.pid); status == "ready" || status == "standby" {
			break
		}
		if !m.server.cold && time.Since(m.server.started) > sqlPatience {
			break // it may never accept connections
		}
		if m.server.await(busyInterval) || ctx.Err() != nil {
			return errors.New("PostgreSQL stopped before its promotion")
		}
	}
	return nil
}

// lead completes the promotion, and keeps the primary configured.
func (m *member) lead(ctx context.Context) error {
	server := m.server
	if exists(m.inData("standby.signal")) { // PostgreSQL removes it during the promotion
		m.r.Role, m.r.Segment = failover.Standby, server.replayedSegment()
		if err := os.WriteFile(m.inData("promote"), nil, 0o600); err != nil {
			return err
		}
		server.signal(syscall.SIGUSR1)
		return errStarting
	}
	if m.Phase == fsm.GroupSwitching {
		return m.handOver(ctx)
	}
	if server.setUp {
		m.r.Role = failover.Primary // also if it is too busy to respond
	}
	m.r.InvalidConfig = server.invalidConfig
	effective, err := m.observePrimary(ctx, m.Password, &m.r)
	if err != nil {
		return cmp.Or(m.checkStuck(ctx), err)
	}
	if m.r.Position.Timeline != m.Epoch {
		m.stop(deposedStop)
		return errors.Join(fmt.Errorf("the promotion created timeline %d in epoch %d", m.r.Position.Timeline, m.Epoch), disk.Replace(m.inData("standby.signal"), nil))
	}
	if err := fault.Point("postgres.promote.after"); err != nil {
		return err
	}
	c := config{standbys: true, baseBacklog: server.baseBacklog}
	if m.Synchronous {
		c.standbyNames, c.awaitsStandby = m.standbyNames(), server.replicated == 0
	}
	if server.replicated != 0 {
		c.unreplicated = max(int64(m.r.Position.LSN)-int64(server.replicated), 0)
	}
	m.r.Barrier = server.barrier.Load()
	// Until its barrier is on a standby, a new primary may have commits that the next one will not.
	ready := m.r.Barrier != 0 || server.standbyNames == ""
	c.clients = ready && !m.makeRoom(ctx)
	slotErr := m.keepSlots(ctx, fmt.Sprintf("(select coalesce(min(restart_lsn), pg_current_wal_lsn()) from pg_replication_slots where starts_with(slot_name, '%s') and not temporary and slot_name <> '%[1]s%s')", slotPrefix, m.Member))
	if err := errors.Join(m.undoAlterSystem(), m.configure(c)); err != nil {
		return err
	}
	if m.Synchronous && m.r.Barrier == 0 && effective == c.standbyNames && server.confirming.CompareAndSwap(false, true) {
		go func() {
			defer m.notify()
			if err := m.commitBarrier(ctx, server, c.standbyNames); err != nil {
				logger.Printf("commit the barrier: %v", err)
				server.await(time.Second)
				server.confirming.Store(false)
			}
		}()
	}
	if server.standby && !server.checkpointed {
		server.checkpointed = true
		go m.recordTimeline(ctx)
	}
	if err := m.checkStuck(ctx); err != nil {
		return err
	}
	if err := m.checkSupported(); err != nil {
		m.r.Unsupported = err.Error()
	} else if exists(m.inDir(rejectedConf)) {
		m.r.Unsupported = m.revertedMessage()
	} else if name := server.asyncSubscription; name != "" {
		m.r.Unsupported = fmt.Sprintf("a failover would lose the last changes that subscription %s has received: run ALTER SUBSCRIPTION %[1]s SET (synchronous_commit = on)", name)
	}
	m.checkConfig(ctx)
	m.r.InvalidConfig = server.invalidConfig
	m.r.Ready = ready
	return slotErr
}

// makeRoom frees connections for a returning member while no standby streams, and reports whether new clients must be rejected
// meanwhile. Waiting commits soon take every connection, and pg_rewind needs two that are not reserved for superusers.
func (m *member) makeRoom(ctx context.Context) bool {
	server := m.server
	if !m.Synchronous || time.Since(server.countedAt) < queryTimeout {
		return m.Synchronous && server.crowded
	}
	const clients = "from pg_stat_activity where backend_type = 'client backend' and usename <> '" + replicationRole + "'"
	v, err := m.query(ctx, `select count(*) + 3 + (select sum(case name when 'max_connections' then -setting::int else setting::int end) from pg_settings
		where name in ('max_connections', 'superuser_reserved_connections', 'reserved_connections')) `+clients+`
		having (select bool_and(coalesce(sync_priority, 0) = 0) from pg_stat_replication where usename = '`+replicationRole+`')`)
	if err != nil {
		return server.crowded
	}
	excess, err := strconv.Atoi(v[0]) // there is no row if a standby streams, or if no member is connected
	if server.crowded && excess > 0 { // new clients have been rejected since the last count
		logger.Printf("terminating %d sessions, so that another member can connect", excess)
		// A commit that waits for a standby becomes visible if its session ends, so those sessions are last.
		if _, err := m.query(ctx, "select count(pg_terminate_backend(pid)) from (select pid "+clients+
			" and application_name <> 'kontiki' order by wait_event is not distinct from 'SyncRep', backend_start desc limit "+v[0]+") excess"); err != nil {
			logger.Printf("terminate sessions: %v", err)
		}
	}
	server.countedAt, server.crowded = time.Now(), err == nil && excess >= 0
	return server.crowded
}

// stuckLimit is how long a synchronous primary may be stuck before it is replaced.
const stuckLimit = 20 * time.Second

// checkStuck deposes the primary and returns an error if it has long accepted no connection, or waited for its disk without flushing
// any WAL. It then still responds on open connections, including those of the standbys' probes.
func (m *member) checkStuck(ctx context.Context) error {
	server, now := m.server, time.Now()
	if !m.Synchronous || !server.setUp || server.stuckAt.IsZero() && now.Sub(server.checkedAt) < queryTimeout {
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := m.connect(attempt, "")
	if err == nil {
		hangUp(conn)
	}
	var problem string
	var flushed uint64        // 0 unless a process waits for the disk
	if attempt.Err() != nil { // a refusal is a response
		problem = "accepts no connections"
	} else if v, err := m.query(ctx, "select pg_current_wal_flush_lsn() from pg_stat_activity where lower(wait_event) in ('walsync', 'walwrite')"); err == nil && v[0] != "" {
		if flushed = parseLSN(v[0]); flushed == server.flushed {
			problem = "cannot flush its WAL"
		}
	}
	switch server.checkedAt, server.flushed = now, flushed; {
	case problem == "":
		server.stuckAt = time.Time{}
	case server.stuckAt.IsZero():
		server.stuckAt = now
	case time.Since(server.stuckAt) > stuckLimit:
		m.r.Deposed = true
		return errors.New("the primary " + problem)
	}
	return nil
}

// recordTimeline hurries the checkpoint after a promotion. Before version 16, a member cannot be rewound without it.
func (s *supervisor) recordTimeline(ctx context.Context) {
	if conn, err := s.connect(ctx, ""); err == nil {
		_, _ = execute(ctx, conn, "checkpoint") // the member is copied instead
		hangUp(conn)
	}
}

// commitBarrier makes a commit that waits for a standby. Every commit that did not wait precedes it.
func (s *supervisor) commitBarrier(ctx context.Context, server *server, standbyNames string) error {
	conn, err := s.connect(ctx, "")
	if err != nil {
		return err
	}
	defer hangUp(conn)
	// Commits wait only once the checkpointer has reloaded the setting. A new session with the setting shows that it
	// has been told to, and a checkpoint that it has.
	if v, err := execute(ctx, conn, "show synchronous_standby_names"); err != nil || v[0] != standbyNames {
		return errors.Join(errors.New("the server has not reloaded its configuration"), err)
	}
	if server.standbyNames == "" {
		if _, err := execute(ctx, conn, "checkpoint"); err != nil {
			return err
		}
	}
	lsn, err := replicate(ctx, conn)
	if err == nil {
		err = fault.Point("postgres.barrier.after")
	}
	if err != nil {
		return err
	}
	server.barrier.Store(lsn)
	return nil
}

func replicate(ctx context.Context, conn *pgconn.PgConn) (uint64, error) {
	v, err := execute(ctx, conn, "set synchronous_commit = on; select pg_logical_emit_message(true, 'kontiki', 'barrier'::text)")
	if err != nil {
		return 0, err
	}
	// A wait that was cancelled also ends without an error.
	acknowledged, err := execute(ctx, conn, "select 1 from pg_stat_replication where sync_priority > 0 and flush_lsn >= '"+v[0]+"'")
	if err == nil && acknowledged[0] == "" {
		err = errors.New("no standby has the commit")
	}
	return parseLSN(v[0]), err
}

// handOver stops the primary so that the standbys have all of its WAL. Clients are served during the checkpoint.
func (m *member) handOver(ctx context.Context) error {
	logger.Printf("member %s is handing over the primary role", m.Member)
	m.checkpoint(ctx, 30*time.Second)
	if err := fault.Point("postgres.handover.before"); err != nil {
		return err
	}
	// A standby that misses the last WAL cannot take over. The epoch ends once the standbys have it.
	m.disconnect()
	m.server.signal(syscall.SIGINT)
	select {
	case <-m.server.done:
	case <-ctx.Done():
	case <-time.After(handOverStop):
	}
	m.stop(deposedStop)
	m.r.Deposed = true
	m.notify()
	return fault.Point("postgres.handover.after")
}
