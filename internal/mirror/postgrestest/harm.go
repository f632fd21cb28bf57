package postgrestest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Again starts the server that was ended once more, over what it had.
func (s *Server) Again(t testing.TB) {
	t.Helper()
	if err := s.Launch(); err != nil {
		t.Fatal(err)
	}
}

// Backup copies the server's data, for Restore. The server is ended for it and started again.
func (s *Server) Backup(t testing.TB) (name string) {
	t.Helper()
	s.Stop()
	name = filepath.Join(s.Dir(), fmt.Sprintf("backup-%d", time.Now().UnixNano()))
	s.copyTree(t, s.Data(), name)
	s.Again(t)
	return name
}

// Restore gives the server, which is ended for it, the data of a backup, as an operator would after a loss.
func (s *Server) Restore(t testing.TB, backup string) {
	t.Helper()
	s.Stop()
	if err := os.RemoveAll(s.Data()); err != nil {
		t.Fatal(err)
	}
	s.copyTree(t, backup, s.Data())
	s.Again(t)
}

func (s *Server) copyTree(t testing.TB, from, to string) {
	t.Helper()
	cmd := s.Command("psql")
	cmd.Path, cmd.Args = "/bin/cp", []string{"cp", "-a", from, to}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}
