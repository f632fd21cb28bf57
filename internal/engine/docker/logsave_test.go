package docker

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

// A container's final output is passed on before it is removed, and again if the removal is repeated.
func TestTheEndOfTheOutputIsKept(t *testing.T) {
	t.Parallel()
	var kept []engine.FinalOutput
	there := 0
	var e *Engine
	e = open(t, func(c *engine.Config) {
		c.SaveOutput = func(ctx context.Context, last engine.FinalOutput) error {
			if c, err := e.InspectContainer(ctx, last.Container); err == nil && !c.State.Running {
				there++
			}
			kept = append(kept, last)
			return nil
		}
	})
	e.Limits.ForcedOutput, e.Limits.Output = time.Minute, time.Minute
	d := e.deploy(t, dockertest.Image{Cmd: []string{"say", "one", "two", "three"}})
	e.ensureApp(t, d, nil)
	eventually(t, "all is written", func() bool { return len(e.logs(t, d, time.Time{})) == 3 })
	id := e.onlyApp(t).ID
	want := e.logs(t, d, time.Time{})
	for range 2 {
		if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
			t.Fatal(err)
		}
	}
	if len(kept) != 1 || there != 1 || kept[0].Container != id || kept[0].Deployment != d.ID || kept[0].Project != d.Project {
		t.Fatalf("kept %+v, %d of them of a stopped container", kept, there)
	}
	for i, line := range kept[0].Lines {
		if !line.At.Equal(want[i].at) || line.Stderr != want[i].stderr || line.Text != want[i].text {
			t.Errorf("line %d is %+v, want %+v", i, line, want[i])
		}
	}
}

// The container is removed even if its output cannot be saved.
func TestSystemContainerIsRemovedIfSavingItsOutputFails(t *testing.T) {
	t.Parallel()
	for name, keep := range map[string]func(context.Context) error{
		"refused": func(context.Context) error { return errors.New("no space left") },
		"hanging": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			e := open(t, func(c *engine.Config) {
				c.SaveOutput = func(ctx context.Context, _ engine.FinalOutput) error { return keep(ctx) }
			})
			e.Limits.Output = 100 * time.Millisecond
			d := e.deploy(t, serving)
			e.ensureApp(t, d, nil)
			if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
				t.Fatal(err)
			}
			if left, err := e.Containers(t.Context()); err != nil || len(left) != 0 {
				t.Errorf("left are %+v, %v", left, err)
			}
		})
	}
}

// A container without a grace period, as after a cancellation, is removed promptly: saving its output has a shorter
// timeout.
func TestSystemACancelDoesNotWaitLongForTheOutput(t *testing.T) {
	t.Parallel()
	const hasty, usual = 10 * time.Second, time.Minute
	for grace, want := range map[time.Duration]time.Duration{0: hasty, time.Second: usual} {
		var given time.Duration
		e := open(t, func(c *engine.Config) {
			c.SaveOutput = func(ctx context.Context, _ engine.FinalOutput) error {
				end, _ := ctx.Deadline()
				given = time.Until(end)
				return nil
			}
		})
		e.Limits.ForcedOutput, e.Limits.Output = hasty, usual
		d := e.deploy(t, serving)
		e.ensureApp(t, d, nil)
		eventually(t, "it has written", func() bool { return len(e.logs(t, d, time.Time{})) > 0 })
		if err := e.StopContainer(t.Context(), d.Project, d.ID, grace); err != nil {
			t.Fatal(err)
		}
		if given <= 0 || given > want || grace > 0 && given <= hasty {
			t.Errorf("with a grace of %s there are %s to keep the output, want %s", grace, given, want)
		}
	}
}

func TestOutputOfOneContainer(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	id := e.onlyApp(t).ID
	read := func() (lines []string, err error) {
		return lines, e.ReadOutput(t.Context(), id, time.Time{}, func(_ time.Time, _ bool, line string) error {
			lines = append(lines, line)
			return nil
		})
	}
	eventually(t, "it has written", func() bool {
		lines, err := read()
		return err == nil && slices.Equal(lines, []string{"serving on 8080"})
	})
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := read(); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("of one that is gone: %v", err)
	}
}
