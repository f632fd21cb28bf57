package postgrestest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Restart restarts a stopped server with its existing data.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	if err := s.Launch(); err != nil {
		t.Fatal(err)
	}
}

// Backup stops the server, copies its data for Restore, and restarts it.
func (s *Server) Backup(t testing.TB) (name string) {
	t.Helper()
	s.Stop()
	name = filepath.Join(s.Dir(), fmt.Sprintf("backup-%d", time.Now().UnixNano()))
	s.copyTree(t, s.Data(), name)
	s.Restart(t)
	return name
}

// Restore stops the server, replaces its data with a backup and restarts it, as an operator would after data loss.
func (s *Server) Restore(t testing.TB, backup string) {
	t.Helper()
	s.Stop()
	if err := os.RemoveAll(s.Data()); err != nil {
		t.Fatal(err)
	}
	s.copyTree(t, backup, s.Data())
	s.Restart(t)
}

func (s *Server) copyTree(t testing.TB, from, to string) {
	t.Helper()
	cmd := s.Command("psql")
	cmd.Path, cmd.Args = "/bin/cp", []string{"cp", "-a", from, to}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}
