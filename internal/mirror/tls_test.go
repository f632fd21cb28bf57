package mirror

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/mirror/postgrestest"
)

// The database connection uses TLS and verifies the server as the connection string requires. Nothing is written to a
// server whose certificate is from another CA or for another address.
func TestDatabaseConnectionUsesVerifiedTLS(t *testing.T) {
	ours, theirs := postgrestest.NewAuthority(t), postgrestest.NewAuthority(t)
	s := postgrestest.StartTLS(t, ours)
	db := s.Database(t)
	m := newMachine(t)
	m.deploy(1, "blog")
	for name, c := range map[string]struct{ address, tls, words, hint string }{
		"by another authority": {s.Addresses[0], "sslmode=verify-full sslrootcert=" + theirs.File, "unknown authority", "sslrootcert"},
		"for another address":  {s.Addresses[1], "sslmode=verify-full sslrootcert=" + ours.File, s.Addresses[1], "sslrootcert"},
		"by nobody we know":    {s.Addresses[0], "sslmode=verify-full", "unknown authority", "sslrootcert"},
		"not encrypted":        {s.Addresses[0], "sslmode=disable", "no encryption", "pg_hba.conf"},
	} {
		t.Run(name, func(t *testing.T) {
			mirror := newMirror(t, m, db.DSNOver(c.address, c.tls))
			running(t, mirror, 1)
			failed(t, mirror, errs.Unavailable)
			if e := mirror.Status().LastError; !strings.Contains(e.Message, c.words) || !strings.Contains(e.Message, c.address) || !strings.Contains(e.Hint, c.hint) {
				t.Errorf("the error is %+v", e)
			}
			if _, err := mirror.History(t.Context(), HistoryQuery{}); errs.CodeOf(err) != errs.Unavailable {
				t.Errorf("history gives %v", err)
			}
			if got := db.Exec(t, "SELECT count(*) FROM pg_class WHERE relname = 'mirror_state'"); got != "0" {
				t.Error("something was written")
			}
		})
	}
	for term, dsn := range []string{
		db.DSNOver(s.Addresses[0], "sslmode=verify-full sslrootcert="+ours.File),
		db.DSNOver(s.Addresses[1], "sslmode=verify-ca sslrootcert="+ours.File),
	} {
		mirror := newMirror(t, m, dsn)
		stop := running(t, mirror, uint64(term)+1)
		m.deploy(term+2, "blog")
		caught(t, mirror, m)
		agree(t, m, dsn)
		got := db.Exec(t, "SELECT DISTINCT ssl, client_addr IS NOT NULL FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name LIKE 'kontiki%'")
		if got != "t|t" {
			t.Errorf("of the writer's session the server says %q", got)
		}
		stop()
	}
}
