//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
)

var (
	memberName  = regexp.MustCompile(`^[a-z][a-z0-9]{0,30}$`)
	addressForm = regexp.MustCompile(`^[\w.:\[\]-]*$`)
)

// accept validates an order and hands it to the main loop, unless a newer one is known.
func (s *supervisor) accept(o failover.Order) error {
	_, _, err := net.SplitHostPort(cmp.Or(o.Address, ":1"))
	switch {
	case s.mode != fsm.PostgresReplicated:
		return errors.New("the server is not replicated")
	case err != nil || !addressForm.MatchString(o.Address):
		return fmt.Errorf("%q is not a host and port", o.Address)
	case o.Group == "" || o.Password == "" || strings.ContainsAny(o.Password, "\n\r\x00"):
		return errors.New("a group and a password are required")
	case !slices.Contains(o.Members, o.Member) || slices.ContainsFunc(o.Members, func(name string) bool { return !memberName.MatchString(name) }):
		return errors.New("invalid member names")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, stored := s.order, s.loaded
	switch {
	case o.Group == old.Group && o.Member != old.Member, o.Group == stored.Group && o.Member != stored.Member:
		return errors.New("this volume belongs to another member")
	case o.Index < old.Index, o.Group == stored.Group && o.Index < stored.Index, o.Group == stored.FormerGroup:
		return nil
	case o.Group == old.Group && o.Epoch < old.Epoch, o.Group == stored.Group && o.Epoch < stored.Epoch:
		return nil // the cluster's log was rolled back, and has grown since
	case o.Group != old.Group || o.Epoch != old.Epoch || o.State == fsm.MemberDiscarded && old.State != o.State:
		s.endEpoch()
	case o.Address == "" && o.Primary == old.Primary:
		o.Address = old.Address // a primary may keep running while its node is down
	}
	if s.order = o; o.Index != old.Index || o.Address != old.Address {
		s.notify()
	}
	return nil
}

func (s *supervisor) currentOrder() failover.Order {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.order
}

// member carries out the orders of a replicated service.
type member struct {
	*supervisor
	failover.Order                 // of the current step
	r              failover.Report // of the current step

	crashes   int  // of servers that did not run for long
	starved   bool // the last server was killed, probably for lack of memory
	nextStart time.Time
	copyErr   error     // of the last copy of the primary that failed
	failingAt time.Time // since when a running standby has not responded to SQL
	progress  progress

	// The settings of ALTER SYSTEM that were reverted for the current start, and those whose revert has not helped; see revertAlterSystem.
	onTrial, harmless []byte
}

// damage is an error that requires the member to be replaced.
type damage struct{ error }

func damaged(format string, args ...any) error { return damage{fmt.Errorf(format, args...)} }

// dataLost reports damage that no restart or deployment can fix.
func (m *member) dataLost(reason string) error {
	m.r.DataLost = true
	return damage{errors.New(reason)}
}

// giveUp records that the member's data can never be used again.
func (m *member) giveUp(cause error) error {
	return errors.Join(damage{cause}, m.save(func(st *state) { st.Damage = cause.Error() }))
}

// Limits of a fast shutdown. A deposed primary has nothing to save, and may wait for standbys that are gone.
const (
	deposedStop  = 2 * time.Second
	standbyStop  = 5 * time.Second
	handOverStop = 10 * time.Second
)

// runMember carries out orders until ctx is done. It starts no server before the first, because the data may have been
// replaced since the state was stored.
func (s *supervisor) runMember(ctx context.Context) {
	m := &member{supervisor: s}
	s.publish(func(r *failover.Report) { r.Group, r.Member, r.Epoch = s.state.Group, s.state.Member, s.state.Epoch })
	var epoch context.Context // done when the order's epoch has ended
	for ctx.Err() == nil {
		s.mu.Lock()
		if m.Order = s.order; m.Group != "" && (epoch == nil || epoch.Err() != nil) {
			epoch, s.endEpoch = context.WithCancel(ctx)
			s.upstream = nil
		}
		if m.Group != "" && s.upstream == nil && m.Phase != fsm.GroupFencing && !m.Leads() && m.State != fsm.MemberDiscarded {
			s.upstream = &upstream{epoch: m.Epoch}
			go s.watch(epoch, s.upstream)
		}
		s.mu.Unlock()
		if m.Group == "" {
			s.wait(ctx, time.Minute)
			continue
		}
		m.r = failover.Report{Role: failover.Stopped, Platform: s.platform, DiskFull: s.checkSpace(), DiskLow: errors.Is(disk.CheckReserve(s.data), disk.ErrReserve)}
		err := m.step(epoch)
		if _, ok := errors.AsType[damage](err); ok {
			m.r.Damaged, err = err.Error(), nil
		}
		m.r.Group, m.r.Member, m.r.Epoch = s.state.Group, s.state.Member, s.state.Epoch
		s.finishStep(epoch, m.r, err)
	}
}

// announce publishes the report before a step that takes long.
func (m *member) announce(role failover.Role) {
	m.r.Group, m.r.Member, m.r.Epoch, m.r.Role = m.state.Group, m.state.Member, m.state.Epoch, role
	m.publish(func(r *failover.Report) { *r = m.r })
}

func (m *member) step(ctx context.Context) error {
	if m.server != nil {
		if err := m.saveWorkingConf(); err != nil {
			logger.Printf("save a copy of %s: %v", autoConf, err)
		}
	}
	m.noteExit()
	if m.server != nil && (m.Group != m.state.Group || m.State == fsm.MemberDiscarded ||
		m.server.primary && m.Phase != fsm.GroupAdopting && (!m.Leads() || m.state.Promoted != m.Epoch)) {
		m.stop(deposedStop)
	}
	if err := m.storeEpoch(); err != nil || m.State == fsm.MemberDiscarded {
		return err
	}
	if m.Phase == fsm.GroupAdopting {
		return m.adopt(ctx)
	}
	if m.Leads() && m.server != nil && m.server.primary {
		return m.lead(ctx)
	}
	promote := m.Leads() && m.Phase == fsm.GroupPromoting && m.state.Promoted < m.Epoch
	// Without synchronous commits, a restart exposes nothing that clients could not see before.
	resume := m.Leads() && !m.Synchronous && m.state.Promoted == m.Epoch && !exists(m.inData("standby.signal"))
	m.r.Deposed = m.Leads() && !promote && !resume
	if m.server != nil && m.server.standbyNames != m.fixedStandbyNames() {
		m.stop(standbyStop)
	}
	if m.server == nil {
		if m.r.Deposed {
			m.announce(failover.Stopped)
		}
		if err := m.startMember(ctx, launch{standby: !resume}); err != nil || m.server == nil || resume {
			return err
		}
	}
	if !exists(m.inData("standby.signal")) { // its new timeline would outrank the epoch's
		m.stop(0)
		return m.giveUp(errors.New(failover.PromotedManually))
	}
	if err := m.undoAlterSystem(); err != nil {
		return err
	}
	switch m.r.Role = failover.Standby; {
	case promote:
		return m.promote(ctx)
	case m.Phase == fsm.GroupFencing || m.r.Deposed:
		return m.fence(ctx)
	}
	return m.follow(ctx)
}

// maxCrashes is the number of early exits in a row after which a member reports that it cannot run.
const maxCrashes = 6

// noteExit cleans up after a server that has exited by itself, and delays the next start if it did so soon.
func (m *member) noteExit() {
	if m.server != nil && time.Since(m.server.started) > 30*time.Second {
		m.crashes = 0
	}
	if m.r.DiskFull { // the server gets another start once there is room
		m.crashes = min(m.crashes, maxCrashes-2)
	}
	if m.server == nil || !m.server.exited() {
		return
	}
	logger.Print("PostgreSQL ", m.server.outcome())
	if err := m.revertAlterSystem(); err != nil {
		logger.Printf("revert %s: %v", autoConf, err)
	}
	// A new copy of the data would need as much memory. An update that needs more must still fail.
	if m.starved = m.server.status.Signal() == syscall.SIGKILL || oomKills() > m.server.oomKills; m.starved && !m.Updating {
		m.crashes = min(m.crashes, maxCrashes-2)
	}
	if m.crashes++; m.crashes > 1 {
		m.nextStart = time.Now().Add(backoff.Exponential(500*time.Millisecond, m.crashes-1, 10*time.Second))
	}
	m.stop(0)
}

func (m *member) storeEpoch() error {
	if m.Group == m.state.Group && m.Epoch == m.state.Epoch && m.Synchronous == m.state.Synchronous {
		return nil
	}
	if err := fault.Point("postgres.epoch.before"); err != nil {
		return err
	}
	err := m.save(func(st *state) {
		if st.Group != m.Group {
			*st = state{InitializingSince: st.InitializingSince, FormerGroup: st.Group, Group: m.Group, Member: m.Member}
		}
		st.Epoch, st.Index, st.Synchronous = m.Epoch, m.Index, m.Synchronous
	})
	if err != nil {
		return err
	}
	m.progress = progress{}
	return fault.Point("postgres.epoch.after")
}

// standbyNames returns the value of synchronous_standby_names that makes commits wait for another member.
func (m *member) standbyNames() string {
	others := slices.DeleteFunc(slices.Clone(m.Members), func(name string) bool { return name == m.Member })
	return "ANY 1 (" + strings.Join(others, ",") + ")"
}

// fixedStandbyNames returns the value for the command line. An unprotected primary must change it without a restart.
func (m *member) fixedStandbyNames() string {
	if m.Member == m.Primary && !m.Synchronous {
		return ""
	}
	return m.standbyNames()
}

// startMember checks the data, copying it first if the member is new, and starts the server if it is time to.
func (m *member) startMember(ctx context.Context, l launch) error {
	if m.platform != m.Platform {
		return refuse("the image has %s, but the database requires %s: deploy the previous image, or dump the database and import it into a new one", m.platform, m.Platform)
	}
	names, err := list(m.data)
	switch {
	case err != nil:
		return err
	case m.state.Damage != "":
		return m.dataLost(m.state.Damage)
	case m.state.Changing == failover.Rewinding:
		return m.dataLost("pg_rewind did not finish")
	case m.state.Changing == failover.Copying || len(names) == 0 && m.State == fsm.MemberJoining && m.state.Following == 0:
		return m.copyPrimary(ctx)
	case len(names) == 0:
		return m.dataLost("the volume is empty")
	case m.State == fsm.MemberJoining && m.state.Following == 0:
		return damaged("the volume of a new member is not empty")
	case time.Now().Before(m.nextStart) && m.crashes >= maxCrashes && m.Updating: // the previous container may well start on this data
		return refuse("PostgreSQL exits repeatedly with the new image or settings: see the container's log")
	case time.Now().Before(m.nextStart) && m.crashes >= maxCrashes:
		return damaged("PostgreSQL exits repeatedly: see the container's log")
	case time.Now().Before(m.nextStart) && m.starved:
		return errors.New("PostgreSQL was killed, probably for lack of memory, and will be restarted")
	case time.Now().Before(m.nextStart):
		return errors.New("PostgreSQL has exited and will be restarted")
	}
	if err := m.checkVersion(); err != nil {
		return err
	}
	c, err := m.readControl(ctx)
	if err != nil && !m.Updating && (errors.Is(err, errControl) || strings.Contains(err.Error(), "global/pg_control")) {
		return damage{err}
	} else if err != nil {
		return err
	} else if c.systemID != m.SystemID {
		return m.dataLost("the volume has another database")
	}
	if err := errors.Join(m.undoAlterSystem(), removePlaceholders(m.inData("pg_wal"))); err != nil {
		return err
	}
	if err := m.readSettings(ctx); err != nil {
		return err
	}
	l.standbyNames, l.raised = m.fixedStandbyNames(), map[string]int{}
	for name, value := range c.limits {
		if (l.standby && !l.cold || name == replayLimit) && value > m.limit(name) {
			l.raised[name] = value
		}
	}
	m.failingAt = time.Time{}
	return m.start(l)
}

func (m *member) writePassword() error {
	line := "*:*:*:" + replicationRole + ":" + strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(m.Password) + "\n"
	if old, _ := os.ReadFile(m.inDir("pgpass")); string(old) == line { // unreadable counts as different
		return nil
	}
	return disk.Replace(m.inDir("pgpass"), []byte(line))
}

// slotPrefix begins the names of the members' replication slots.
const slotPrefix = "kontiki_member_"

// keepSlots maintains a slot on the server for each member, so that it has the WAL that they need if it is promoted, and the
// WAL that pg_rewind needs. Slots that no standby uses move to each checkpoint that all standbys have passed. oldest is
// an SQL expression for the position of the slowest one.
func (m *member) keepSlots(ctx context.Context, oldest string) error {
	if time.Since(m.server.slotsAt) < time.Second {
		return nil
	}
	_, err := m.query(ctx, fmt.Sprintf(`
		select pg_terminate_backend(active_pid, 1000) from pg_replication_slots where starts_with(slot_name, '%[1]s') and slot_name <> all (%[2]s) and active and not temporary;
		select pg_drop_replication_slot(slot_name) from pg_replication_slots
			where starts_with(slot_name, '%[1]s') and not active and (slot_name <> all (%[2]s) or wal_status = 'lost' or restart_lsn is null);
		select pg_create_physical_replication_slot(name, true) from unnest(%[2]s) name where name not in (select slot_name from pg_replication_slots);
		select pg_replication_slot_advance(slot_name, redo_lsn) from pg_replication_slots, pg_control_checkpoint()
			where slot_name = any (%[2]s) and (pg_is_in_recovery() or slot_name = '%[1]s%[3]s') and restart_lsn < redo_lsn and checkpoint_lsn < %[4]s`,
		slotPrefix, "'{"+slotPrefix+strings.Join(m.Members, ","+slotPrefix)+"}'::name[]", m.Member, oldest))
	if err != nil {
		return fmt.Errorf("update the replication slots: %w", err)
	}
	m.server.slotsAt = time.Now()
	return nil
}
