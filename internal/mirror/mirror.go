package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"kontiki/errs"
	"kontiki/fsm"
)

// Source is the committed state of this node. *fsm.FSM is one.
type Source interface {
	// State gives what is committed, exactly that of its index.
	State() *fsm.State
	// Changed gives a channel that is closed with the next entry; taken before State, nothing is missed.
	Changed() <-chan struct{}
	// AuditSince gives the audit records of the entries after index, oldest first.
	AuditSince(index uint64) []fsm.Audit
	// AuditFrom is the index after which no audit record has been forgotten.
	AuditFrom() uint64
}

var _ Source = (*fsm.FSM)(nil)

// Config says where the mirror is and what it shows.
type Config struct {
	// DSN is a connection string as libpq knows them: postgres://user@host:5432/name?sslmode=verify-full, or key=value pairs.
	DSN string
	// Password goes over one that DSN has; "" leaves that.
	Password string
	Node     string // ID of this node
	Source   Source
	Logger   *slog.Logger
	// Interval is the least time between two transactions; 0 means 200 ms.
	Interval time.Duration
	// VerifyWithin is the time in which every live row is compared with the state, and every other row with its checksum,
	// once; 0 means 10 minutes. It takes longer when the database is too slow for that.
	VerifyWithin time.Duration
	// Patience is how long one statement may take before the database counts as not answering, and how long a transaction of
	// a leader that has stopped in the middle of it keeps its locks; 0 means 30 s.
	Patience time.Duration
	// Rest is the longest time between two tries when the database does not answer or must not be written to; 0 means 5 s.
	Rest time.Duration
}

// Mirror writes the state into Postgres while Run runs, and reads history from it.
type Mirror struct {
	cfg  Config
	conn *pgx.ConnConfig
	jobs chan *job       // for the goroutine of Run
	read chan struct{}   // a place for each reader of history
	open context.Context // ended by Close
	shut context.CancelFunc
	pass pass       // of the goroutine of Run
	mu   sync.Mutex // guards what follows
	now  progress
}

// readers is how many callers read history at a time: each has a connection of its own.
const readers = 4

// Open makes a Mirror. It reads the DSN and connects to nothing; the error is of code Invalid.
func Open(cfg Config) (*Mirror, error) {
	cfg.Interval = cmp.Or(cfg.Interval, 200*time.Millisecond)
	cfg.VerifyWithin = cmp.Or(cfg.VerifyWithin, 10*time.Minute)
	cfg.Patience = cmp.Or(cfg.Patience, 30*time.Second)
	cfg.Rest = cmp.Or(cfg.Rest, 5*time.Second)
	conn, err := pgx.ParseConfig(cfg.DSN)
	if err != nil { // its words may have parts of the DSN, and so of a password
		return nil, errs.New(errs.Invalid, "the PostgreSQL connection string cannot be read").WithField("postgres").
			WithHint("write it as postgres://user@host:5432/database?sslmode=verify-full, the password in a file; the files that " +
				"sslrootcert, sslcert and sslkey name have to be there and readable")
	}
	if cfg.Password != "" {
		conn.Password = cfg.Password
	}
	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, 5*time.Second)
	m := &Mirror{cfg: cfg, conn: conn, jobs: make(chan *job), read: make(chan struct{}, readers)}
	m.open, m.shut = context.WithCancel(context.Background())
	m.now.State = StateIdle
	return m, nil
}

// Close ends what is under way and waits for readers of history.
func (m *Mirror) Close() {
	m.shut()
	for range readers {
		m.read <- struct{}{}
	}
	for range readers {
		<-m.read
	}
}

// settings are those of every session: how values are written must not depend on the server's defaults.
func (m *Mirror) settings(name string) map[string]string {
	patience := number(int(m.cfg.Patience.Milliseconds()))
	return map[string]string{"application_name": name, "timezone": "UTC", "datestyle": "ISO", "client_encoding": "UTF8",
		"bytea_output": "hex", "statement_timeout": patience, "lock_timeout": number(int(m.lockPatience().Milliseconds())),
		"idle_in_transaction_session_timeout": patience, "default_transaction_isolation": "read committed"}
}

// lockPatience is how long a leader waits for one before it to let go of the lock.
func (m *Mirror) lockPatience() time.Duration { return m.cfg.Patience / 10 }

// dial connects. The error is of code Unavailable.
func (m *Mirror) dial(ctx context.Context, name string) (*pgx.Conn, error) {
	conf := m.conn.Copy()
	for k, v := range m.settings(name) {
		conf.RuntimeParams[k] = v
	}
	settled(conf)
	conn, err := pgx.ConnectConfig(ctx, conf)
	if err != nil {
		return nil, m.failure("connect to", err)
	}
	return conn, nil
}

// where names the database without what is secret of the way to it.
func (m *Mirror) where() string {
	host := m.conn.Host
	if !strings.HasPrefix(host, "/") {
		host += ":" + number(int(m.conn.Port))
	}
	return m.conn.Database + " at " + host
}
