//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/failover"
)

// server is one run of PostgreSQL.
type server struct {
	*process
	launch
	config  config
	reload  bool // the configuration has changed since the last SIGHUP
	started time.Time

	autoConf []byte // the content of postgresql.auto.conf at the start
	accepted bool   // the server has got past its configuration
	oomKills uint64 // the container's count at the start

	// When the primary's configuration files were last checked, and why they would prevent a start, or "".
	configCheckedAt time.Time
	invalidConfig   string

	// primary is set once the server may write WAL, which includes a promotion that has not finished.
	primary      bool
	setUp        bool // the roles are as configured
	checkpointed bool // a checkpoint has been requested since the promotion
	// roleDigest is the result of roleDigestQuery after the replication role was set up.
	roleDigest string
	// received is set once the server has been told to stream, and fenced is the end of its WAL until it is told again.
	received     bool
	fenced       fsm.WALPosition
	inconsistent bool // see failover.Report
	unreplayed   bool // see failover.Report

	confirming  atomic.Bool   // a barrier is being committed
	barrier     atomic.Uint64 // its LSN, once a standby has it
	slotsAt     time.Time
	replicated  uint64 // the highest LSN that a synchronous standby has flushed, or 0
	baseBacklog int64  // bytes of WAL that a running base backup needs
	// asyncSubscription is the quoted name of a subscription that confirms changes to its publisher before a standby has them, or "".
	asyncSubscription string

	lockedOutAt time.Time // since when the database postgres has been missing or has refused connections, or zero

	segment   uint64 // the last result of replayedSegment
	segmentAt time.Time

	// When the primary was last checked, since when it has been stuck or zero, and how far it had flushed if it was waiting for its disk then.
	checkedAt, stuckAt time.Time
	flushed            uint64

	// When the primary's connections were last counted, and whether a returning member would find none; see makeRoom.
	countedAt time.Time
	crowded   bool
}

func (s *supervisor) start(l launch) error {
	if _, err := s.writeConfig(config{}); err != nil {
		return err
	}
	fixed, err := s.archiver.Settings(s.currentOrder().Lineage())
	if err != nil {
		return err
	}
	maps.Copy(fixed, s.fixedSettings(l))
	// No server is running, but the process IDs in these files may be in use again after a restart of the container.
	_ = os.Remove(s.inData("postmaster.pid"))
	for dir := range strings.SplitSeq(fixed["unix_socket_directories"], ",") {
		_ = os.Remove(filepath.Join(strings.Trim(dir, ` "`), ".s.PGSQL."+s.settings.values["port"]+".lock"))
	}
	if l.standby && !exists(s.inData("standby.signal")) {
		if err := disk.Replace(s.inData("standby.signal"), nil); err != nil {
			return err
		}
	}
	auto, err := s.readAutoConf()
	if err != nil {
		return err
	}
	argv := append([]string{s.program("postgres")}, s.args...)
	for _, name := range slices.Sorted(maps.Keys(fixed)) {
		argv = append(argv, "-c", name+"="+fixed[name])
	}
	p, err := s.children.start(argv, os.Environ(), os.Stdout, os.Stderr)
	if err != nil {
		return err
	}
	s.server = &server{process: p, launch: l, primary: !l.standby, started: time.Now(), autoConf: auto, oomKills: oomKills()}
	s.children.server.Store(p)
	s.busyAt = time.Now()
	return nil
}

// stop shuts the server down in fast mode, then immediately, and then kills it.
func (s *supervisor) stop(fast time.Duration) {
	if s.server == nil {
		return
	}
	s.disconnect()
	if s.server.signal(syscall.SIGINT); !s.server.await(fast) {
		logger.Print("PostgreSQL is still running; stopping it immediately")
		if s.server.signal(syscall.SIGQUIT); !s.server.await(time.Second) {
			s.server.kill()
		}
	}
	killOrphans(s.data)
	s.server = nil
}

// checkpoint shortens the shutdown that follows it. A primary also commits, so that its archive reaches this time.
func (s *supervisor) checkpoint(ctx context.Context, limit time.Duration) {
	if s.server == nil || s.server.exited() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := s.queryUntil(ctx, "select pg_current_xact_id() where not pg_is_in_recovery(); checkpoint"); err != nil {
		logger.Printf("checkpoint: %v", err)
	}
}

// sessionOptions override the user's defaults. They also keep passwords out of logs and statistics, and keep the user's event triggers from failing statements.
const sessionOptions = "-c role=none -c session_replication_role=replica -c search_path=pg_catalog -c jit=off -c synchronous_commit=local -c default_transaction_read_only=off -c default_transaction_isolation=read\\ committed " +
	"-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 -c client_min_messages=warning -c password_encryption=scram-sha-256 " +
	"-c log_statement=none -c log_min_error_statement=panic -c log_min_duration_statement=-1 -c log_min_duration_sample=-1 " +
	"-c log_transaction_sample_rate=0 -c pg_stat_statements.track_utility=off -c auto_explain.log_min_duration=-1"

func quoteOption(value string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
}

func quoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// connect opens a superuser's connection to the local server, with further connection options. It is safe for
// concurrent use. Its commits do not wait for a standby.
func (s *supervisor) connect(ctx context.Context, options string) (*pgconn.PgConn, error) {
	s.mu.Lock()
	port := s.port
	s.mu.Unlock()
	if port == "" {
		return nil, errors.New("PostgreSQL is not running")
	}
	session := sessionOptions
	if s.major >= 17 {
		session += " -c transaction_timeout=0 -c event_triggers=off"
	}
	return pgconn.Connect(ctx, fmt.Sprintf("host=%s port=%s user=%s dbname=postgres sslmode=disable application_name=kontiki options=%s %s",
		quoteOption(s.dir), port, quoteOption(s.superuser), quoteOption(session), options))
}

// row is a row of a result, in text format.
type row []string

// execute runs statements, and returns the first row of the last one that has rows. Missing values are "".
func execute(ctx context.Context, conn *pgconn.PgConn, sql string) (row, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	out := make(row, 10)
	for _, result := range results {
		if len(result.Rows) > 0 {
			clear(out)
			for i, value := range result.Rows[0][:min(len(result.Rows[0]), len(out))] {
				out[i] = string(value)
			}
		}
	}
	return out, err
}

func hangUp(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = conn.Close(ctx) // the socket is closed in any case
}

// queryTimeout limits the queries of the main loop, which must also handle a server that is frozen.
const queryTimeout = 5 * time.Second

func (s *supervisor) query(ctx context.Context, sql string) (row, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return s.queryUntil(ctx, sql)
}

// queryUntil uses a connection that stays open, so that it works when the application has taken all others.
func (s *supervisor) queryUntil(ctx context.Context, sql string) (row, error) {
	if s.conn == nil || s.conn.IsClosed() {
		if status := s.serverStatus(s.server.pid); status != "ready" {
			return nil, errStarting
		}
		conn, err := s.connect(ctx, "")
		if err != nil {
			return nil, err
		}
		s.conn = conn
	}
	return execute(ctx, s.conn, sql)
}

// errStarting is returned while the server refuses connections. It is not a failure.
var errStarting = errors.New("PostgreSQL is starting")

func (s *supervisor) disconnect() {
	if s.conn != nil {
		hangUp(s.conn)
		s.conn = nil
	}
}

// replicationRole is the role with which members connect to the primary.
const replicationRole = "kontiki_replication"

// roleDigestQuery returns a hash of the replication role, and of the identity of the database that holds its grants.
const roleDigestQuery = "select sha256(textsend(a::text || d.oid)) from pg_authid a, pg_database d where datname = 'postgres' and rolname = '" + replicationRole + "'"

func literal(text string) string { return "E" + quoteSetting(text) }

// setUpReplicationRole creates or resets the replication role. It is one transaction, so the digest includes no later change.
func (s *supervisor) setUpReplicationRole(ctx context.Context, password string, create bool) error {
	sql := fmt.Sprintf(`alter role %[1]s login replication valid until 'infinity' connection limit -1 password %[2]s;
		grant pg_checkpoint, pg_read_all_stats to %[1]s; grant connect on database postgres to %[1]s; grant select on pg_database to %[1]s;
		grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
			pg_read_binary_file(text, bigint, bigint, boolean) to %[1]s; `, replicationRole, literal(password))
	if create {
		sql = "create role " + replicationRole + "; " + sql
	}
	v, err := s.query(ctx, sql+roleDigestQuery)
	if err != nil {
		return err
	}
	if s.server.roleDigest != "" {
		logger.Printf("restored the role %s: Kontiki manages it", replicationRole)
	}
	s.server.roleDigest = v[0]
	return nil
}

// setUpRoles applies the passwords of the environment, and creates the application's role and database. Unless the server
// is replicated, it disables the replication role and drops it if possible.
func (s *supervisor) setUpRoles(ctx context.Context, replicated bool) error {
	var err error
	run := func(sql string) (found bool) {
		if err == nil {
			var r row
			r, err = s.queryUntil(ctx, sql)
			return err == nil && r[0] != ""
		}
		return false
	}
	create := func(role string) {
		if !run("select 1 from pg_roles where rolname = " + literal(role)) {
			run("create role " + quoteName(role))
		}
	}
	ensure := func(role, attributes, password string) {
		create(role)
		run("alter role " + quoteName(role) + " " + attributes + " password " + literal(password))
	}
	if password, _, _ := strings.Cut(os.Getenv("POSTGRES_PASSWORD"), "\n"); strings.TrimRight(password, "\r") != "" { // as initdb reads it
		ensure(s.superuser, "login", strings.TrimRight(password, "\r"))
	}
	if owner, name := os.Getenv(fsm.DatabaseUserVariable), os.Getenv(fsm.DatabaseNameVariable); owner != "" && name != "" {
		create(owner)
		if !run("select 1 from pg_database where datname = " + literal(name)) {
			run("create database " + quoteName(name) + " owner " + quoteName(owner))
		}
		// Once the role has a password, it has been set up, and an owner other than a superuser is the user's choice.
		if run("select 1 from pg_database, pg_authid r where datname = " + literal(name) + " and (r.oid = datdba and rolsuper or rolname = " + literal(owner) + " and rolpassword is null)") {
			run("alter database " + quoteName(name) + " owner to " + quoteName(owner))
		}
		ensure(owner, "login nosuperuser", os.Getenv(fsm.DatabasePasswordVariable))
	}
	if !replicated && run("select 1 from pg_roles where rolname = "+literal(replicationRole)) {
		run("alter role " + replicationRole + " nologin noreplication password null")
		run("drop owned by " + replicationRole + "; drop role " + replicationRole)
		if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == "2BP01" { // a dump has copied its grants to another database
			return nil
		}
	}
	return err
}

// observePrimary sets up a server that accepts writes, and fills in the report. It returns the effective value of
// synchronous_standby_names.
func (s *supervisor) observePrimary(ctx context.Context, replicationPassword string, r *failover.Report) (string, error) {
	v, err := s.query(ctx, `select pg_current_wal_flush_lsn(), pg_walfile_name(pg_current_wal_flush_lsn()), current_setting('synchronous_standby_names'),
		(select system_identifier from pg_control_system()),
		(select rolcanlogin and datallowconn from pg_roles, pg_database where rolname = session_user and datname = current_database()),
		(select max(flush_lsn) from pg_stat_replication where sync_priority > 0), (`+roleDigestQuery+`),
		(select min(restart_lsn) from pg_replication_slots where temporary and starts_with(slot_name, '`+archiver.OverlayPrefix+`')),
		(select datconnlimit between 0 and 9 from pg_database where datname = current_database()),
		(select min(quote_ident(subname)) from pg_subscription where subenabled and lower(subsynccommit) in ('off', 'local', 'false', 'no', '0')) where not pg_is_in_recovery()`)
	failure, failed := errors.AsType[*pgconn.PgError](err)
	if failed && (failure.Code == "3D000" || failure.Code == "55000") { // the database is missing, or refuses connections
		return "", cmp.Or(s.restoreDatabase(ctx, failure.Code == "3D000"), err)
	}
	s.server.lockedOutAt = time.Time{}
	if failed && failure.Code == "28000" && !s.server.setUp && !s.server.standby {
		return "", refuse("%s: Kontiki requires the superuser that POSTGRES_USER names", failure.Message)
	} else if err != nil {
		return "", err
	} else if v[0] == "" {
		return "", errStarting
	}
	if v[4] == "f" { // new sessions cannot connect, so this one must restore access
		logger.Printf("allowing %s to connect to the database postgres again: Kontiki requires that", s.superuser)
		if _, err := s.query(ctx, "alter role session_user login; alter database postgres allow_connections true"); err != nil {
			return "", err
		}
	}
	if v[8] == "t" && replicationPassword != "" { // the limit does not apply to this session, but to the members' rewinds and checks
		logger.Printf("removing the connection limit of the database postgres: the members must be able to connect")
		if _, err := s.query(ctx, "alter database postgres connection limit -1"); err != nil {
			return "", err
		}
	}
	s.server.asyncSubscription = v[9]
	if !s.server.setUp {
		if err := s.setUpRoles(ctx, replicationPassword != ""); err != nil {
			return "", fmt.Errorf("set up roles: %w", err)
		}
		s.server.setUp = true
	}
	if digest := v[6]; replicationPassword != "" && (digest == "" || digest != s.server.roleDigest) {
		if err := s.setUpReplicationRole(ctx, replicationPassword, digest == ""); err != nil {
			return "", fmt.Errorf("set up the role %s: %w", replicationRole, err)
		}
	}
	s.server.replicated = max(s.server.replicated, parseLSN(v[5]))
	if s.server.baseBacklog = 0; v[7] != "" {
		s.server.baseBacklog = max(int64(parseLSN(v[0]))-int64(parseLSN(v[7])), 0)
	}
	var systemID int64 // SQL has no unsigned type
	_, err = fmt.Sscan(v[3], &systemID)
	r.Role, r.SystemID, r.Position = failover.Primary, uint64(systemID), fsm.WALPosition{Timeline: timelineOf(v[1]), LSN: parseLSN(v[0])}
	return v[2], err
}

// restoreDelay is how long a script that drops the database postgres has to create it again.
const restoreDelay = 5 * time.Second

// restoreDatabase creates the database postgres, or allows connections to it, once it has been unusable for restoreDelay.
func (s *supervisor) restoreDatabase(ctx context.Context, missing bool) error {
	if s.server.lockedOutAt.IsZero() {
		s.server.lockedOutAt = time.Now()
	}
	if time.Since(s.server.lockedOutAt) < restoreDelay {
		return nil
	}
	sql := "alter database postgres allow_connections true"
	if missing {
		sql = "create database postgres template template0" // template1 cannot be copied while others are connected to it
	}
	ctx, cancel := context.WithTimeout(ctx, 3*queryTimeout)
	defer cancel()
	conn, err := s.connect(ctx, "dbname=template1")
	if err == nil {
		defer hangUp(conn)
		_, err = execute(ctx, conn, sql)
	}
	if err != nil {
		return fmt.Errorf("restore the database postgres: %w", err)
	}
	logger.Printf("ran %q: Kontiki requires that database", sql)
	s.server.lockedOutAt = time.Time{}
	return errStarting
}

// runAlone supervises a server that is not replicated, until it exits or ctx is done.
func (s *supervisor) runAlone(ctx context.Context) error {
	err := s.adoptData(ctx)
	if err == nil {
		err = s.save(func(st *state) { *st = state{} })
	}
	if err == nil {
		err = s.start(launch{})
	}
	for err == nil && ctx.Err() == nil {
		if s.server.exited() {
			return errors.New("PostgreSQL " + s.server.outcome())
		}
		r := failover.Report{Role: failover.Stopped, Platform: s.platform}
		_, problem := s.observePrimary(ctx, "", &r)
		if failure, ok := errors.AsType[*pgconn.PgError](problem); ok && failure.Code == "53300" && s.server.setUp {
			r.Role, problem = failover.Primary, nil // the application has taken every connection, which a restart would not fix
		}
		if problem == nil {
			problem = errors.Join(s.undoAlterSystem(), s.configure(config{clients: true, baseBacklog: s.server.baseBacklog}))
		}
		if _, refused := errors.AsType[refusal](problem); refused {
			return problem
		}
		r.Ready = problem == nil
		s.finishStep(ctx, r, problem)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// finishStep publishes the outcome of one pass of the main loop, and waits for the next.
func (s *supervisor) finishStep(ctx context.Context, r failover.Report, err error) {
	interval := busyInterval
	_, refused := errors.AsType[refusal](err)
	switch {
	case ctx.Err() != nil:
		return
	case refused:
		r.Refused, interval = err.Error(), 5*time.Second
	case err != nil && !errors.Is(err, errStarting):
		r.Error, interval = err.Error(), settledInterval
	case s.currentOrder().Phase == fsm.GroupSwitching: // the end of a standby's stream starts the next epoch
		interval = 2 * busyInterval
	case r.Ready || r.Fenced || r.Damaged != "" || s.server == nil || time.Since(s.busyAt) > 5*time.Second:
		interval = settledInterval
	}
	s.publish(func(old *failover.Report) {
		if problem := r.Refused + r.Damaged + r.Error; problem != "" && problem != old.Refused+old.Damaged+old.Error {
			logger.Print(problem)
		}
		if r.Epoch != 0 && r.Ready && (!old.Ready || old.Epoch != r.Epoch) {
			logger.Printf("member %s is %s in epoch %d", r.Member, r.Role, r.Epoch)
		}
		*old = r
	})
	s.wait(ctx, interval)
}
