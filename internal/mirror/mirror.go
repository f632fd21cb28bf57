package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"kontiki/errs"
	"kontiki/fsm"
)

// Source is the committed state of this node. *fsm.FSM implements it.
type Source interface {
	// State returns a snapshot of the committed state at one index.
	State() *fsm.State
	// Changed returns a channel that is closed when the next entry is applied. Call it before State, so that no change
	// is missed.
	Changed() <-chan struct{}
	// AuditSince returns the audit records of the entries after index, oldest first.
	AuditSince(index uint64) []fsm.Audit
	// AuditFrom returns the index after which all audit records are still available.
	AuditFrom() uint64
}

var _ Source = (*fsm.FSM)(nil)

// Config configures the mirror's database and source.
type Config struct {
	// DSN is a libpq connection string: postgres://user@host:5432/name?sslmode=verify-full, or key=value pairs.
	DSN string
	// Password, if set, overrides the one in DSN.
	Password string
	Node     string // ID of this node
	Source   Source
	Logger   *slog.Logger
	// Interval is the minimum time between transactions; 0 means 200 ms.
	Interval time.Duration
	// VerifyWithin is the target duration of a pass that compares every live row with the state and every other row
	// with its checksum; 0 means 10 minutes. A slow database can take longer.
	VerifyWithin time.Duration
	// Timeout is the statement timeout, and how long a stalled leader's open transaction keeps its locks; 0 means 30
	// s.
	Timeout time.Duration
	// Rest is the maximum retry delay when the database is unreachable or must not be written to; 0 means 5 s.
	Rest time.Duration
}

// Mirror writes the state into Postgres while Run runs, and reads history from it.
type Mirror struct {
	cfg  Config
	conn *pgx.ConnConfig
	jobs chan *job       // jobs for the goroutine in Run
	read chan struct{}   // semaphore for history readers
	open context.Context // cancelled by Close
	shut context.CancelFunc
	pass pass       // used only by Run's goroutine
	mu   sync.Mutex // guards the fields below
	now  progress
}

// maxReaders is the maximum number of concurrent history readers. Each uses its own connection.
const maxReaders = 4

// Open returns a Mirror without connecting. An invalid DSN is an Invalid error.
func Open(cfg Config) (*Mirror, error) {
	cfg.Interval = cmp.Or(cfg.Interval, 200*time.Millisecond)
	cfg.VerifyWithin = cmp.Or(cfg.VerifyWithin, 10*time.Minute)
	cfg.Timeout = cmp.Or(cfg.Timeout, 30*time.Second)
	cfg.Rest = cmp.Or(cfg.Rest, 5*time.Second)
	conn, err := pgx.ParseConfig(cfg.DSN)
	if err != nil { // the error may quote the DSN, including a password
		return nil, errs.New(errs.Invalid, "invalid PostgreSQL connection string").WithField("postgres").
			WithHint("use the form postgres://user@host:5432/database?sslmode=verify-full and put the password in a file. The files in " +
				"sslrootcert, sslcert and sslkey must exist and be readable")
	}
	if cfg.Password != "" {
		conn.Password = cfg.Password
	}
	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, 5*time.Second)
	m := &Mirror{cfg: cfg, conn: conn, jobs: make(chan *job), read: make(chan struct{}, maxReaders)}
	m.open, m.shut = context.WithCancel(context.Background())
	m.now.State = StateIdle
	return m, nil
}

// Close cancels running work and waits for history readers.
func (m *Mirror) Close() {
	m.shut()
	for range maxReaders {
		m.read <- struct{}{}
	}
	for range maxReaders {
		<-m.read
	}
}

// settings returns the parameters of every session, so that value formats do not depend on the server's defaults.
func (m *Mirror) settings(name string) map[string]string {
	patience := number(int(m.cfg.Timeout.Milliseconds()))
	return map[string]string{"application_name": name, "timezone": "UTC", "datestyle": "ISO", "client_encoding": "UTF8",
		"bytea_output": "hex", "statement_timeout": patience, "lock_timeout": number(int(m.lockTimeout().Milliseconds())),
		"idle_in_transaction_session_timeout": patience, "default_transaction_isolation": "read committed"}
}

// lockTimeout returns how long a new leader waits for the previous leader's session to release the mirror_state row
// lock.
func (m *Mirror) lockTimeout() time.Duration { return m.cfg.Timeout / 10 }

// dial connects to the database. Errors have the code Unavailable.
func (m *Mirror) dial(ctx context.Context, name string) (*pgx.Conn, error) {
	conf := m.conn.Copy()
	maps.Copy(conf.RuntimeParams, m.settings(name))
	settled(conf)
	conn, err := pgx.ConnectConfig(ctx, conf)
	if err != nil {
		return nil, m.failure("connect to", err)
	}
	return conn, nil
}

// displayName names the database for messages, without credentials.
func (m *Mirror) displayName() string {
	host := m.conn.Host
	if !strings.HasPrefix(host, "/") {
		host += ":" + number(int(m.conn.Port))
	}
	return m.conn.Database + " at " + host
}
