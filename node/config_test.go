package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
)

// Every way of starting Raft uses the configured timings. Invalid ones are refused, and nothing is left behind.
func TestRaftTimingsAreApplied(t *testing.T) {
	impossible := cluster.Timing{Lease: time.Second}
	dir := filepath.Join(t.TempDir(), "n1")
	cfg := config(dir)
	cfg.Timing = impossible
	if _, err := Init(t.Context(), InitOptions{Config: cfg, NodeID: "n1"}); errs.CodeOf(err) != errs.Invalid {
		t.Fatalf("init: %v", err)
	}
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
		t.Errorf("a refused init leaves %v", entries)
	}
	cfg, _ = initNode(t, "n1")
	cfg.Timing = impossible
	if _, err := Open(t.Context(), cfg); errs.CodeOf(err) != errs.Invalid {
		t.Fatalf("open: %v", err)
	}
}
