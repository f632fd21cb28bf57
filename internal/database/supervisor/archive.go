//go:build linux

package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/spool"
)

// newArchiver returns the server's part of the WAL archive.
func (s *supervisor) newArchiver() (*archiver.Archiver, error) {
	self, err := os.Executable()
	_, platform, _ := strings.Cut(s.platform, ", ") // the archiver adds the major version
	names := fmt.Sprintf("%s, superuser %s, POSTGRES_DB %s", platform, s.superuser, cmp.Or(os.Getenv("POSTGRES_DB"), s.superuser))
	if owner := os.Getenv(fsm.DatabaseUserVariable); owner != "" {
		names += fmt.Sprintf(", role %s, database %s", owner, os.Getenv(fsm.DatabaseNameVariable))
	}
	return &archiver.Archiver{Spool: spool.Spool{Dir: filepath.Join(s.volume, "spool")}, DataDir: s.data, Program: []string{self, Command, WALAction}, Names: names,
		Serving: s.serving,
		Connect: func(ctx context.Context) (*pgconn.PgConn, error) { return s.connect(ctx, "") }}, err
}

// serving reports whether the server is a primary that may have clients. One that locks the supervisor out is not ready, but still commits.
func (s *supervisor) serving() bool {
	r := s.currentReport()
	return (r.Role == failover.Primary || s.mode != fsm.PostgresReplicated) && (r.Ready || r.Error != "")
}
