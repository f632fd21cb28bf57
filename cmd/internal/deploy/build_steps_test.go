package deploy

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// During an image build, each instruction is shown once, without its output. Work that each node does for itself is
// shown too.
func TestDeployShowsBuildInstructions(t *testing.T) {
	t.Parallel()
	var messages bytes.Buffer
	a := &cli.App{Err: &messages}
	told, asked := make(chan struct{}), 0
	s := &buildSteps{show: (&watcher{app: a, bar: a.NewBar()}).step, shown: map[string]bool{}, follow: func(ctx context.Context, line func(api.LogLine) error) error {
		asked++
		for _, text := range []string{"info started building", "info [build 2/3] RUN make", "info [1/2] FROM a", "info [build 2/3] RUN make: took 2s", "info [2/3] COPY a /: done before", "error [3/3] x"} {
			if err := line(api.LogLine{Phase: fsm.PhaseBuilding, Node: "n1", Line: text}); err != nil {
				return err
			}
		}
		for _, node := range []string{"n1", "n2"} {
			for _, text := range []string{"info started copying_files", "info [1/1] make the image", "info [1/1] make the image: took 9s"} {
				if err := line(api.LogLine{Phase: fsm.PhaseCopyingFiles, Node: node, Line: text}); err != nil {
					return err
				}
			}
		}
		close(told)
		<-ctx.Done() // the project's log stream stays open
		return ctx.Err()
	}}
	at := func(phase fsm.Phase) api.Event { return api.Event{Phase: phase} }
	for _, phase := range []fsm.Phase{fsm.PhasePullingSource, fsm.PhaseBuilding, fsm.PhaseBuilding, fsm.PhaseCopyingFiles} {
		s.event(t.Context(), at(phase))
	}
	<-told
	s.event(t.Context(), at(fsm.PhaseCreatingSymlinks))
	s.end()
	if got := messages.String(); asked != 1 || strings.Count(got, "\n") != 5 || strings.Count(got, "RUN make") != 1 || !strings.Contains(got, "n1       [2/3] COPY a /: done before\n") ||
		!strings.Contains(got, "n2       [1/1] make the image\n") {
		t.Errorf("asked %d times, said:\n%s", asked, got)
	}
}
