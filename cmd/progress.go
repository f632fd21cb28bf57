package cmd

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/fsm"
)

// bar is a progress bar that is redrawn in place on a terminal. Without a terminal, or on a dumb one, it draws nothing.
type bar struct {
	out   io.Writer // nil if no bar is drawn
	drawn bool
}

func (a *app) newBar() *bar {
	if !a.Terminal || a.json || a.dumbTerminal() {
		return &bar{}
	}
	return &bar{out: a.Err}
}

const barWidth = 24

// Line wrapping is turned off while the bar is drawn, because a wrapped line cannot be redrawn in place.
const (
	wrapOff = "\x1b[?7l"
	wrapOn  = "\x1b[?7h"
)

// draw shows the percentage and the current activity.
func (b *bar) draw(percent int, what string) {
	if b.out == nil {
		return
	}
	full := min(max(percent, 0), 100) * barWidth / 100
	fmt.Fprintf(b.out, "\r\x1b[K"+wrapOff+"[%s%s] %3d %%  %s"+wrapOn, strings.Repeat("#", full), strings.Repeat("-", barWidth-full), percent, what)
	b.drawn = true
}

// clear erases the bar, so that a permanent line can be printed.
func (b *bar) clear() {
	if b.drawn {
		fmt.Fprint(b.out, "\r\x1b[K")
		b.drawn = false
	}
}

// watcher prints a deployment's events, with a progress bar below them on a terminal.
type watcher struct {
	app    *app
	mu     sync.Mutex // guards the fields below and the output
	bar    *bar
	at     api.Event // the latest event
	errors repeatedErrors
	failed *fsm.Event // a failed attempt that is not printed yet
}

func (w *watcher) event(e api.Event) error {
	if w.app.json {
		return w.app.printJSON(e)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = e
	if e.Type == api.EventLine && e.Event != nil {
		w.timeline(*e.Event)
	}
	if e.Type != api.EventEnd {
		w.bar.draw(e.PhaseProgress, describePhase(e))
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
	w.bar.clear()
	fmt.Fprintf(w.app.Err, "%s %3d %%  %-17s %-8s %s\n", clock(l.At), l.Progress, l.Phase, l.Node, w.errors.shorten(l.Message))
}

// step prints a build step of the current phase.
func (w *watcher) step(l api.LogLine, what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.line(fsm.Event{At: l.At, Progress: w.at.PhaseProgress, Phase: l.Phase, Node: l.Node, Message: what})
	w.bar.draw(w.at.PhaseProgress, describePhase(w.at))
}

func describePhase(e api.Event) string {
	what := string(e.Phase)
	if e.Attempt > 1 {
		what += fmt.Sprintf(", attempt %d", e.Attempt)
	}
	return what
}
