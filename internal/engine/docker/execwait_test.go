package docker

import (
	"context"
	"io"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
)

func TestSystemExecIsAwaitedAfterItsOutputFails(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	p, err := e.StartExec(t.Context(), d, api.ExecCommand{Args: []string{"/app", "sleep"}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	broken := iofunc.Writer(func([]byte) (int, error) { return 0, io.ErrClosedPipe })
	if _, err := p.Wait(t.Context(), broken, broken); err == nil {
		t.Fatal("the output did not fail")
	}
	limited, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if code, err := p.Wait(limited, broken, broken); err == nil {
		t.Fatalf("the command exited early with code %d", code)
	}
	if err := p.Signal(t.Context(), "TERM"); err != nil {
		t.Fatal(err)
	}
	if code, err := p.Wait(t.Context(), broken, broken); code != 143 || err != nil {
		t.Errorf("the command exited with code %d: %v", code, err)
	}
}

func TestACommandThatRunsOutOfMemoryIsNoticed(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Resources.Memory = 64 << 20 })
	e.ensureApp(t, d, nil)
	if at, err := e.LastOutOfMemory(t.Context(), d); err != nil || !at.IsZero() {
		t.Fatalf("before the command: %v, %v", at, err)
	}
	p, err := e.StartExec(t.Context(), d, api.ExecCommand{Args: []string{"/app", "hold", "512"}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if code, err := p.Wait(t.Context(), io.Discard, io.Discard); err != nil || code != 137 {
		t.Fatalf("the command exited with code %d: %v", code, err)
	}
	eventually(t, "the kill is reported", func() bool {
		at, err := e.LastOutOfMemory(t.Context(), d)
		return err == nil && !at.IsZero()
	})
}
