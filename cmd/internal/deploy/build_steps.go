package deploy

import (
	"context"
	"regexp"
	"strings"
	"sync"

	"kontiki/api"
	"kontiki/fsm"
)

// instruction matches a build log line that names a Dockerfile instruction, such as "[build 2/5] RUN make".
var instruction = regexp.MustCompile(`^info (\[(?:[^\] ]+ )?\d+/\d+\] .+)$`)

// buildSteps prints each step of an image build once. In the building phase, the steps are the Dockerfile instructions.
// In the copying_files phase, they are the steps that build the static file server's image on an engine that does not
// have it yet. It also prints the warnings of health checks. Printing is best effort: errors are ignored.
type buildSteps struct {
	off    bool
	show   func(l api.LogLine, what string)
	follow func(ctx context.Context, line func(api.LogLine) error) error
	shown  map[string]bool
	stop   context.CancelFunc // nil until one of those phases begins
	work   sync.WaitGroup
}

// event must be called with the deployment's events in order.
func (s *buildSteps) event(ctx context.Context, e api.Event) {
	switch making := buildsImages(e.Phase); {
	case s.off:
	case making && s.stop == nil:
		ctx, s.stop = context.WithCancel(ctx)
		s.work.Go(func() { _ = s.follow(ctx, s.line) }) // errors are ignored: kontiki logs shows the same lines
	case e.Phase.Order() < fsm.PhaseBuilding.Order() || e.Phase.Order() > fsm.PhaseHealthCheck.Order():
		s.end()
	}
}

func buildsImages(p fsm.Phase) bool { return p == fsm.PhaseBuilding || p == fsm.PhaseCopyingFiles }

// end stops following the log and waits for pending output.
func (s *buildSteps) end() {
	if s.stop != nil {
		s.stop()
	}
	s.work.Wait()
}

func (s *buildSteps) line(l api.LogLine) error {
	if warning, ok := strings.CutPrefix(l.Line, "info warning: "); ok && l.Phase == fsm.PhaseHealthCheck {
		s.show(l, strings.TrimSpace(l.Service+" warning: "+warning))
	}
	found := instruction.FindStringSubmatch(l.Line)
	if !buildsImages(l.Phase) || found == nil {
		return nil
	}
	name, _, _ := strings.Cut(found[1], ": took ")
	if name = l.Node + l.Service + strings.TrimSuffix(strings.TrimSuffix(name, ": done before"), " CACHED"); !s.shown[name] {
		s.shown[name] = true
		s.show(l, strings.TrimSpace(l.Service+" "+found[1]))
	}
	return nil
}
