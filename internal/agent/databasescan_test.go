package agent

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

func TestDatabaseScansBackOff(t *testing.T) {
	var files []string
	var failure error
	s := NewDatabaseScanner(func(context.Context, string) ([]string, error) { return files, failure }, func(string, string) {}, slog.New(slog.DiscardHandler))
	start := time.Unix(1e9, 0)
	c := &inventory.Container{ID: "c", State: "running", StartedAt: fsm.TimeOf(start)}
	check := func(uptime time.Duration, scans int, want string) {
		t.Helper()
		s.Lookup(&fsm.Deployment{Project: "shop"}, c, start.Add(uptime))
		queued := len(s.queue)
		if queued > 0 {
			s.scan(t.Context(), <-s.queue)
		}
		if got, _ := s.Lookup(&fsm.Deployment{Project: "shop"}, c, start.Add(uptime)); got != want || queued != scans {
			t.Errorf("after %s: %d scans found %q, want %d and %q", uptime, queued, got, scans, want)
		}
	}
	check(time.Second, 1, "")
	files = []string{"/app/a\n.db"}
	check(2*time.Second, 0, "")
	check(time.Minute, 1, `/app/a\n.db`)
	check(2*time.Minute, 0, `/app/a\n.db`)
	files, failure = nil, errors.New("timeout")
	check(3*time.Minute, 1, `/app/a\n.db`)
	failure = nil
	check(48*time.Hour, 1, "")
	check(54*time.Hour, 1, "")
}

func TestAContainerIsUnscannedUntilAScanSucceeds(t *testing.T) {
	failure, hints := errors.New("timeout"), ""
	s := NewDatabaseScanner(func(context.Context, string) ([]string, error) { return []string{"/a.db"}, failure },
		func(project, _ string) { hints += project }, slog.New(slog.DiscardHandler))
	start := time.Unix(1e9, 0)
	c := &inventory.Container{ID: "c", State: "running", StartedAt: fsm.TimeOf(start.Add(-24 * time.Hour))}
	check := func(after time.Duration, want inventory.ScanState, queued int, hinted string) {
		t.Helper()
		if _, got := s.Lookup(&fsm.Deployment{Project: "p"}, c, start.Add(after)); got != want || len(s.queue) != queued || hints != hinted {
			t.Fatalf("after %s: %q with %d queued scans and the hints %q", after, got, len(s.queue), hints)
		}
	}
	check(0, inventory.ScanPending, 1, "")
	s.scan(t.Context(), <-s.queue)
	check(time.Second, inventory.ScanFailed, 0, "p")
	check(time.Minute, inventory.ScanFailed, 1, "p")
	failure = nil
	s.scan(t.Context(), <-s.queue)
	check(time.Hour, "", 0, "pp")
	check(7*time.Hour, "", 1, "pp")
	s.scan(t.Context(), <-s.queue)
	check(7*time.Hour, "", 0, "pp")

	c.ID = "slow"
	check(8*time.Hour, inventory.ScanPending, 2, "pp") // the earlier container is checked, too
	check(8*time.Hour+scanOverdue, inventory.ScanFailed, 2, "pp")
}

func TestAStoppedContainerIsScannedOnce(t *testing.T) {
	for want, failure := range map[inventory.ScanState]error{"": nil, inventory.ScanFailed: errors.New("input/output error")} {
		s := NewDatabaseScanner(func(context.Context, string) ([]string, error) { return []string{"/a.db"}, failure }, func(string, string) {}, slog.New(slog.DiscardHandler))
		now := time.Unix(1e9, 0)
		c := &inventory.Container{ID: "c", State: "exited"}
		s.Lookup(&fsm.Deployment{Project: "p"}, &inventory.Container{State: stateMissing}, now)
		s.Lookup(&fsm.Deployment{Project: "p"}, &inventory.Container{ID: "task", State: "exited", Finished: true}, now)
		if _, got := s.Lookup(&fsm.Deployment{Project: "p"}, c, now); got != inventory.ScanPending || len(s.queue) != 1 {
			t.Fatalf("got %q with %d queued scans", got, len(s.queue))
		}
		s.scan(t.Context(), <-s.queue)
		if found, got := s.Lookup(&fsm.Deployment{Project: "p"}, c, now.Add(time.Hour)); got != want || (found == "") != (failure != nil) || len(s.queue) > 0 {
			t.Errorf("got %q and %q with %d queued scans, want %q", found, got, len(s.queue), want)
		}
		c.State, c.StartedAt = "running", fsm.TimeOf(now.Add(time.Hour))
		if s.Lookup(&fsm.Deployment{Project: "p"}, c, now.Add(time.Hour+firstScan)); len(s.queue) != 1 {
			t.Error("it is not scanned again after it has started")
		}
	}
}

func TestTheContainerOfANewDeploymentIsNotScannedAtOnce(t *testing.T) {
	s, d := NewDatabaseScanner(nil, nil, nil), &fsm.Deployment{Project: "shop"}
	d.CreatedAt = fsm.Now() + 1
	c := &inventory.Container{ID: "new", State: "running", StartedAt: d.CreatedAt}
	for queued, uptime := range []time.Duration{0, firstScan} {
		if _, unscanned := s.Lookup(d, c, c.StartedAt.Std().Add(uptime)); unscanned != "" || len(s.queue) != queued {
			t.Errorf("after %s, the state is %q, and %d scans are queued", uptime, unscanned, len(s.queue))
		}
	}
}

func TestTheDataOfAVanishedContainerIsReportedOnce(t *testing.T) {
	missing := errs.New(errs.NotFound, "no such container")
	for name, c := range map[string]struct {
		files   []string
		failure error
		removed bool
		want    string
	}{
		"vanished":     {[]string{"/a.db"}, missing, false, "/a.db"},
		"removed":      {[]string{"/a.db"}, missing, true, ""},
		"without data": {nil, missing, false, ""},
		"slow engine":  {[]string{"/a.db"}, errors.New("timeout"), false, ""},
	} {
		var failure error
		s := NewDatabaseScanner(func(context.Context, string) ([]string, error) { return c.files, failure }, func(string, string) {}, slog.New(slog.DiscardHandler))
		lost := ""
		s.Lost = func(_ *fsm.Deployment, paths []string, _ error) { lost += strings.Join(paths, " ") }
		for _, id := range []string{"first", "second", "third"} {
			s.Lookup(&fsm.Deployment{ID: "d", Project: "shop"}, &inventory.Container{ID: id}, time.Unix(1e9, 0))
			for len(s.queue) > 0 {
				s.scan(t.Context(), <-s.queue)
			}
			if failure = c.failure; c.removed {
				s.Removing(id)
			}
		}
		if lost != c.want {
			t.Errorf("%s: lost %q, want %q", name, lost, c.want)
		}
	}
}
