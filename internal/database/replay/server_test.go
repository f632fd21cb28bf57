//go:build linux

package replay

import (
	"errors"
	"os/exec"
	"testing"

	"kontiki/internal/base/disk"
)

func TestServerIsStoppedBeforeTheDiskIsFull(t *testing.T) {
	s := &server{checkSpace: func(string) error { return disk.ErrReserve }}
	cmd := exec.CommandContext(t.Context(), "sleep", "60")
	cmd.Dir = t.TempDir() // for a core dump
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := s.wait(cmd); !errors.Is(err, disk.ErrReserve) || cmd.ProcessState.Success() {
		t.Errorf("the error is %v, and the process ended with %v", err, cmd.ProcessState)
	}
}
