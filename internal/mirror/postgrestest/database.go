package postgrestest

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/internal/mirror/pgserver"
)

// shared is the server that a package's tests have in common.
var shared struct {
	once   sync.Once
	server *Server
	err    error
}

// Options configure a test server; see pgserver.Options.
type Options = pgserver.Options

// Server is a PostgreSQL server for tests.
type Server struct{ *pgserver.Server }

// Start starts a server that stops when the test ends.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	testtier.Slow(t)
	s, err := pgserver.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return &Server{s}
}

// Main runs a package's tests and then stops the shared server. Call it from TestMain.
func Main(m *testing.M) int {
	code := m.Run()
	if shared.server != nil && shared.err == nil {
		if err := shared.server.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return code
}

// Shared returns the server that the package's tests share, starting it on first use. Tests must not stop, pause or
// restore it.
func Shared(t testing.TB) *Server {
	t.Helper()
	testtier.Slow(t)
	shared.once.Do(func() {
		var s *pgserver.Server
		s, shared.err = pgserver.New(Options{})
		shared.server = &Server{s}
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.server
}

// databases counts the databases of this process.
var databases atomic.Int64

// Database creates an empty database that is dropped when the test ends.
func (s *Server) Database(t testing.TB) *Database {
	t.Helper()
	d := &Database{Server: s, Name: fmt.Sprintf("test%d", databases.Add(1))}
	d.create(t)
	t.Cleanup(func() {
		if _, err := s.Query("postgres", "DROP DATABASE IF EXISTS "+d.Name+" WITH (FORCE)"); err != nil && s.Running() {
			t.Error(err)
		}
	})
	return d
}

// Schema creates an empty schema in a shared database and drops it when the test ends. It is faster than Database.
func (s *Server) Schema(t testing.TB) *Database {
	t.Helper()
	d := &Database{Server: s, Name: "postgres", schema: fmt.Sprintf("test%d", databases.Add(1))}
	d.Exec(t, "CREATE SCHEMA "+d.schema)
	t.Cleanup(func() {
		if _, err := s.Query("postgres", "SET client_min_messages = warning; DROP SCHEMA "+d.schema+" CASCADE"); err != nil && s.Running() {
			t.Error(err)
		}
	})
	return d
}

// Database is a database in a Server, or a schema in one.
type Database struct {
	Server *Server
	Name   string
	schema string // "" for a whole database
}

func (d *Database) create(t testing.TB) {
	t.Helper()
	if _, err := d.Server.Create(d.Name); err != nil {
		t.Fatal(err)
	}
}

// DSN returns the connection string for the server's own socket.
func (d *Database) DSN() string { return d.DSNThrough(d.Server.Dir()) }

// DSNThrough returns the connection string for a socket in dir.
func (d *Database) DSNThrough(dir string) string {
	dsn := d.Server.DSN(dir, d.Name)
	if d.schema != "" {
		dsn += " search_path=" + d.schema
	}
	return dsn
}

// Exec runs SQL as the superuser and returns one row per line, with columns separated by "|".
func (d *Database) Exec(t testing.TB, sql string) string {
	t.Helper()
	if d.schema != "" {
		sql = "SET search_path = " + d.schema + "; " + sql
	}
	out, err := d.Server.Query(d.Name, sql)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Wipe replaces the database or schema with an empty one of the same name, even if it has connections.
func (d *Database) Wipe(t testing.TB) {
	t.Helper()
	if d.schema != "" {
		d.Exec(t, "SET client_min_messages = warning; DROP SCHEMA "+d.schema+" CASCADE; CREATE SCHEMA "+d.schema)
		return
	}
	if _, err := d.Server.Query("postgres", "DROP DATABASE IF EXISTS "+d.Name+" WITH (FORCE)"); err != nil {
		t.Fatal(err)
	}
	d.create(t)
}
