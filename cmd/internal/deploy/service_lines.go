package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// maxServiceLines keeps the lines within a small terminal.
const maxServiceLines = 20

// serviceLines shows a deployment on a terminal, as one line per service that is redrawn in place.
type serviceLines struct {
	app   *cli.App
	mu    sync.Mutex // guards the fields below and the output
	board *cli.Board
	d     fsm.Deployment
	doing map[string]activity // by service
}

// activity is the latest build step or failed attempt of a service, which is shown while its phase lasts.
type activity struct {
	phase fsm.Phase
	text  string
}

// watch redraws the lines until the returned function is called. That function draws their final state.
func (s *serviceLines) watch(ctx context.Context, c *client.Client) (stop func()) {
	id := s.d.ID
	refresh := func(ctx context.Context) {
		if d, err := c.Deployment(ctx, id); err == nil { // the event stream reports a lost connection
			s.change(func() { s.d = d })
		}
	}
	polling, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	poller.Go(func() {
		for range (loop.Pace{Interval: 300 * time.Millisecond}).Passes(polling) {
			refresh(polling)
		}
	})
	return func() {
		cancel()
		poller.Wait()
		refresh(ctx)
	}
}

func (s *serviceLines) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.board.Draw(s.lines())
}

// event shows a failed attempt until its phase ends. If it was the last attempt, the summary prints its cause.
func (s *serviceLines) event(e api.Event) error {
	if e.Event != nil && strings.HasPrefix(e.Event.Message, "attempt ") {
		s.change(func() { s.doing[""] = activity{e.Event.Phase, e.Event.Message} })
	}
	return nil
}

// step shows a build step, or prints a warning above the lines.
func (s *serviceLines) step(l api.LogLine, what string) {
	s.change(func() {
		if l.Phase != fsm.PhaseHealthCheck {
			s.doing[l.Service] = activity{l.Phase, strings.TrimPrefix(what, l.Service+" ")}
			return
		}
		s.board.Draw(nil)
		s.app.Say("%s", what)
	})
}

// serviceLine is the state of a service's least advanced replica.
type serviceLine struct {
	name, state, detail string
	busy                bool
}

func (s *serviceLines) lines() []string {
	d := s.d
	all := []serviceLine{s.line("", d.Status, d.Phase, d.WaitingFor)}
	if len(d.Services) > 0 {
		all = nil
	}
	for _, x := range d.Services {
		line := s.line(x.Name, x.Status, x.Phase, x.WaitingFor)
		if x.Number != d.Number {
			line = serviceLine{name: line.name, state: "unchanged"}
		}
		switch last := len(all) - 1; {
		case x.Replica == 0 || last < 0:
			all = append(all, line)
		case x.Status == fsm.StatusFailed || line.busy && !all[last].busy:
			all[last] = line
		}
	}
	if hidden := len(all) - maxServiceLines; hidden > 0 {
		idle := slices.DeleteFunc(slices.Clone(all), func(l serviceLine) bool { return l.busy })
		all = append(slices.DeleteFunc(all, func(l serviceLine) bool { return !l.busy }), idle...)
		all = append(all[:maxServiceLines], serviceLine{name: fmt.Sprintf("and %d more", hidden)})
	}
	width := len(slices.MaxFunc(all, func(a, b serviceLine) int { return cmp.Compare(len(a.name), len(b.name)) }).name)
	out := make([]string, len(all))
	for i, l := range all {
		out[i] = strings.TrimRight(fmt.Sprintf("  %-*s  %-17s %s", width, l.name, l.state, l.detail), " ")
	}
	return out
}

func (s *serviceLines) line(service string, status fsm.Status, phase fsm.Phase, waitingFor string) serviceLine {
	l := serviceLine{name: cmp.Or(service, s.d.Project), state: string(status), busy: !status.Terminal()}
	switch {
	case status == fsm.StatusActive:
		l.state = "live"
	case !l.busy:
	case waitingFor != "":
		l.state, l.detail = "waiting", "for "+waitingFor
	default:
		l.state = strings.ReplaceAll(string(phase), "_", " ")
		if doing := s.doing[service]; doing.phase == phase {
			l.detail = doing.text
		}
	}
	return l
}
