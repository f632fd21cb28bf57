package deploy

import (
	"fmt"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// watcher prints a deployment's events, with a progress bar below them on a terminal.
type watcher struct {
	app    *cli.App
	mu     sync.Mutex // guards the fields below and the output
	bar    *cli.Bar
	at     api.Event // the latest event
	errors repeatedErrors
	failed *fsm.Event // a failed attempt that is not printed yet
}

func (w *watcher) event(e api.Event) error {
	if w.app.JSON {
		return w.app.PrintJSON(e)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = e
	if e.Type == api.EventLine && e.Event != nil {
		w.timeline(*e.Event)
	}
	if e.Type != api.EventEnd {
		w.bar.Draw(e.PhaseProgress, describePhase(e))
	}
	return nil
}

// timeline prints an event of the deployment. A failed attempt is held back until the next event arrives. If it turns
// out to be the last attempt, its error is printed in the final summary instead.
func (w *watcher) timeline(e fsm.Event) {
	parts := failureEvent.FindStringSubmatch(e.Message)
	final := parts != nil && !strings.HasPrefix(parts[1], "attempt")
	if final && w.failed != nil {
		w.failed.Message = strings.TrimSuffix(w.failed.Message, ": "+parts[2])
	}
	w.flush()
	switch {
	case final:
		e.Message = parts[1]
		w.line(e)
	case parts != nil:
		w.failed = &e
	default:
		w.line(e)
	}
}

// flush prints the failed attempt that timeline has held back, if any.
func (w *watcher) flush() {
	if w.failed != nil {
		w.line(*w.failed)
		w.failed = nil
	}
}

// line prints a permanent line.
func (w *watcher) line(l fsm.Event) {
	w.bar.Clear()
	fmt.Fprintf(w.app.Err, "%s %3d %%  %-17s %-8s %s\n", cli.Clock(l.At), l.Progress, l.Phase, l.Node, w.errors.shorten(l.Message))
}

// step prints a build step of the current phase.
func (w *watcher) step(l api.LogLine, what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.line(fsm.Event{At: l.At, Progress: w.at.PhaseProgress, Phase: l.Phase, Node: l.Node, Message: what})
	w.bar.Draw(w.at.PhaseProgress, describePhase(w.at))
}

func describePhase(e api.Event) string {
	what := string(e.Phase)
	if e.Attempt > 1 {
		what += fmt.Sprintf(", attempt %d", e.Attempt)
	}
	return what
}
