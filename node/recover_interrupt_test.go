package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kontiki/internal/base/fault"
)

// cancelledAt is a context that is cancelled once a fault point has created its marker file.
type cancelledAt struct {
	context.Context
	cancel func()
	marker string
}

func (c cancelledAt) Err() error {
	if _, err := os.Stat(c.marker); err == nil {
		c.cancel()
	}
	return c.Context.Err()
}

func (c cancelledAt) Done() <-chan struct{} {
	_ = c.Err() // checks the marker
	return c.Context.Done()
}

func TestInterruptedRecoveryChangesNothingOrFinishes(t *testing.T) {
	cfg, _ := initNode(t, "n1")
	t.Cleanup(func() { _ = fault.Arm("", "") }) // disarming cannot fail
	for _, tt := range []struct {
		point string
		want  error
	}{{"recover.copy.after", context.Canceled}, {"recover.alone", nil}} {
		marks := t.TempDir()
		if err := fault.Arm("unused=error", marks); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		_, err := Recover(cancelledAt{ctx, cancel, filepath.Join(marks, tt.point+".reached")}, RecoverOptions{DataDir: cfg.DataDir})
		cancel()
		_, unchanged := os.Stat(filepath.Join(marks, "recover.alone.reached"))
		if !errors.Is(err, tt.want) || (unchanged == nil) != (tt.want == nil) {
			t.Errorf("interrupted at %s: got %v, want %v; log changed: %t", tt.point, err, tt.want, unchanged == nil)
		}
	}
}
