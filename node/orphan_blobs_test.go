package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/errs"
)

func TestOrphanBlobsAreReportedInOneBatch(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	n1 := start(t, cfg)
	c := dial(t, created.Token, n1)
	_, err := c.Deploy(t.Context(), client.DeployRequest{Project: "p", Archive: strings.NewReader("no archive"), Create: true})
	if errs.CodeOf(err) != errs.InvalidArchive {
		t.Fatal(err)
	}
	var digests []string
	for i := range 20 {
		held, err := n1.blobs.Put(t.Context(), strings.NewReader(fmt.Sprintf("upload %d that was given up", i)))
		if err != nil {
			t.Fatal(err)
		}
		digests = append(digests, held.Digest)
	}
	if err := n1.blobs.ReportOrphansOnce(t.Context()); err != nil || n1.fsm.State().Blob(digests[0]) != nil {
		t.Fatalf("a new blob was reported: %v", err)
	}
	old := time.Now().Add(-time.Hour)
	for _, d := range digests {
		hexed := strings.TrimPrefix(d, "sha256:")
		if err := os.Chtimes(filepath.Join(cfg.DataDir, "blobs", "sha256", hexed[:2], hexed), old, old); err != nil {
			t.Fatal(err)
		}
	}
	if err := n1.blobs.ReportOrphansOnce(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The blobs must be recorded together. If the leader saw only the first, it would remove them without the
	// confirmation that so many require.
	first := n1.fsm.State().Blob(digests[0])
	for _, d := range digests {
		if b := n1.fsm.State().Blob(d); b == nil || len(b.Nodes) != 1 || b.CreateIndex != first.CreateIndex {
			t.Fatalf("the first is %+v, another one %+v", first, b)
		}
	}
}

func TestOrphanBlobWithoutAnIndexIsRemoved(t *testing.T) {
	t.Parallel()
	cfg, _ := initNode(t, "n1")
	dir, old := filepath.Join(cfg.DataDir, "blobs", "sha256", "aa", strings.Repeat("a", 64)), time.Now().Add(-time.Hour)
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, strings.Repeat("b", 64)), []byte("chunk"), 0o600), os.Chtimes(dir, old, old)); err != nil {
		t.Fatal(err)
	}
	start(t, cfg)
	await(t, "the blob to be removed", func() error {
		if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("it still exists (%v)", err)
		}
		return nil
	})
}
