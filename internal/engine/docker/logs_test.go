package docker

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

type logLine struct {
	at     time.Time
	stderr bool
	text   string
}

func (e *Engine) logs(t *testing.T, d *fsm.Deployment, since time.Time) []logLine {
	t.Helper()
	var out []logLine
	err := e.containerLogs(t.Context(), d.Project, d.ID, since, false, func(at time.Time, stderr bool, line string) error {
		out = append(out, logLine{at, stderr, line})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAContainerThatIsBeingRemovedHasNoOutput(t *testing.T) {
	real := realEngine(t)
	f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/logs") {
			http.Error(w, "can not get logs from container which is dead or marked for removal", http.StatusConflict)
			return
		}
		real.ServeHTTP(w, r)
	})
	e := open(t, func(c *engine.Config) { c.Host = f.host() })
	if err := e.ReadOutput(t.Context(), "removed", time.Time{}, nil); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("got %v, want the error after which the saved output is read", err)
	}
}

func TestLogsHaveTimesAndStreams(t *testing.T) {
	t.Parallel()
	e := open(t)
	long := strings.Repeat("long ", 8000) // more than the engine stores in one log entry
	d := e.deploy(t, dockertest.Image{Cmd: []string{"say", "one", "two", "", long, "three"}})
	began := time.Now().Add(-time.Second)
	if _, err := e.EnsureContainer(t.Context(), d, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all is written", func() bool {
		all := e.logs(t, d, time.Time{})
		return len(all) == 5 && slices.ContainsFunc(all, func(l logLine) bool { return l.text == long })
	})
	got := e.logs(t, d, time.Time{})
	texts := map[bool][]string{}
	for _, line := range got {
		texts[line.stderr] = append(texts[line.stderr], line.text)
		if line.at.Before(began) || line.at.After(time.Now()) {
			t.Errorf("%.40q was written at %s", line.text, line.at)
		}
	}
	if !slices.Equal(texts[false], []string{"one", "", "three"}) || !slices.Equal(texts[true], []string{"two", long}) {
		t.Errorf("lines are %.40q and %.40q", texts[false], texts[true])
	}
	slices.SortFunc(got, func(a, b logLine) int { return a.at.Compare(b.at) })
	if rest := e.logs(t, d, got[2].at); len(rest) != 3 {
		t.Errorf("since the third line: %d lines", len(rest))
	}
	if rest := e.logs(t, d, got[4].at.Add(1)); len(rest) != 0 {
		t.Errorf("after the last line: %d lines", len(rest))
	}
}

func TestLogsAreFollowedUntilTheContainerOrTheContextEnds(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	e.ensureApp(t, d, nil)
	ctx, cancel := context.WithCancel(t.Context())
	lines := make(chan string, 10)
	ended := make(chan error, 2)
	follow := func(ctx context.Context, to func(string)) {
		ended <- e.containerLogs(ctx, d.Project, d.ID, time.Time{}, true, func(_ time.Time, _ bool, line string) error {
			to(line)
			return nil
		})
	}
	go follow(ctx, func(line string) { lines <- line })
	if got := <-lines; got != "serving on 8080" {
		t.Errorf("first line is %q", got)
	}
	for i := range 3 {
		if _, err := e.get(d, fmt.Sprintf("/say?line=number%d", i)); err != nil {
			t.Fatal(err)
		}
		if got := <-lines; got != fmt.Sprintf("number%d", i) {
			t.Errorf("line is %q", got)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("the context ended: %v", err)
	}
	all := make(chan string, 10)
	go follow(t.Context(), func(line string) { all <- line })
	<-all
	if err := e.StopContainer(t.Context(), d.Project, d.ID, 0); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Errorf("the container ended: %v", err)
	}
}

func TestLogsThatCannotBeRead(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving)
	nothing := func(time.Time, bool, string) error { return nil }
	if err := e.ReadOutput(t.Context(), "missing-"+d.ID, time.Time{}, nothing); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("no container: %v", err)
	}
	e.ensureApp(t, d, nil)
	full := errors.New("the reader has gone")
	err := e.containerLogs(t.Context(), d.Project, d.ID, time.Time{}, true, func(time.Time, bool, string) error { return full })
	if !errors.Is(err, full) {
		t.Errorf("the reader's error: %v", err)
	}
}
