package postgrestest_test

import (
	"os"
	"testing"

	"kontiki/internal/mirror/postgrestest"
)

func TestMain(m *testing.M) { os.Exit(postgrestest.Main(m)) }

func TestDatabasesAreFreshAndApart(t *testing.T) {
	s := postgrestest.Shared(t)
	a, b := s.Database(t), s.Database(t)
	a.Exec(t, "CREATE TABLE x AS SELECT 1 AS y")
	if got := b.Exec(t, "SELECT count(*), 'a' FROM pg_tables WHERE tablename = 'x'"); got != "0|a" {
		t.Errorf("the other database has %s", got)
	}
	a.Wipe(t)
	if got := a.Exec(t, "SELECT count(*) FROM pg_tables WHERE tablename = 'x'"); got != "0" {
		t.Errorf("after it was wiped there are %s", got)
	}
}

// The server requires no password, so only its owner and root may access the socket.
func TestServerIsPrivateToItsOwner(t *testing.T) {
	about, err := os.Stat(postgrestest.Shared(t).Dir())
	if err != nil {
		t.Fatal(err)
	}
	if got := about.Mode().Perm(); got != 0o700 {
		t.Errorf("the folder has the mode %o", got)
	}
}

func TestServerSurvivesDisruptions(t *testing.T) {
	s := postgrestest.Start(t, postgrestest.Options{})
	d := s.Database(t)
	d.Exec(t, "CREATE TABLE x AS SELECT 1 AS y")
	backup := s.Backup(t)
	d.Exec(t, "INSERT INTO x VALUES (2)")
	s.Kill()
	s.Restart(t)
	if got := d.Exec(t, "SELECT sum(y) FROM x"); got != "3" {
		t.Errorf("after a crash the sum is %s", got)
	}
	s.Restore(t, backup)
	if got := d.Exec(t, "SELECT sum(y) FROM x"); got != "1" {
		t.Errorf("of the backup the sum is %s", got)
	}
	s.Pause()
	answered := make(chan string)
	go func() { answered <- d.Exec(t, "SELECT 7") }()
	select {
	case got := <-answered:
		t.Errorf("a paused server answers %s", got)
	default:
	}
	s.Continue()
	if got := <-answered; got != "7" {
		t.Errorf("continued, it answers %s", got)
	}
}
