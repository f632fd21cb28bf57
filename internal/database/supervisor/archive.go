//go:build linux

package supervisor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/spool"
)

// newArchiver returns the server's part of the WAL archive.
func (s *supervisor) newArchiver() (*archiver.Archiver, error) {
	self, err := os.Executable()
	names := "superuser " + s.superuser
	if owner := os.Getenv(fsm.DatabaseUserVariable); owner != "" {
		names += fmt.Sprintf(", role %s, database %s", owner, os.Getenv(fsm.DatabaseNameVariable))
	}
	return &archiver.Archiver{Spool: spool.Spool{Dir: filepath.Join(s.volume, "spool")}, DataDir: s.data, Program: []string{self, Command, WALAction}, Names: names,
		Connect: func(ctx context.Context) (*pgconn.PgConn, error) { return s.connect(ctx, "") }}, err
}
