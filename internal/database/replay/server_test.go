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

func TestAKillIsDistinguishedFromDamage(t *testing.T) {
	for script, killed := range map[string]bool{"kill -9 $$": true, "echo 'LOG:  startup process (PID 7) was terminated by signal 9: Killed'; exit 1": true,
		"echo 'FATAL:  invalid checkpoint record'; exit 1": false} {
		log, err := exec.Command("sh", "-c", script).Output()
		if err := tail(log).failure("failed", err); errors.Is(err, errKilled) != killed {
			t.Errorf("%s: got %v", script, err)
		}
	}
}
