package logs

import (
	"context"

	"kontiki/fsm"
)

// jobLines returns the output of the job runs on this node that match q. A run's output is stored like a deployment's,
// but under the run's ID. The Service field of each line is the job's name.
func (l *Logs) jobLines(ctx context.Context, q Query) ([]NodeLine, error) {
	s, all := l.cfg.State(), []NodeLine{}
	for j := range s.JobsOf(q.Project) {
		for _, r := range j.Runs {
			w := s.Deployment(r.Deployment)
			if w == nil || r.Node != l.cfg.Node || r.Container == "" || q.Run != "" && q.Run != r.ID ||
				q.Service != "" && q.Service != j.Spec.Name || q.Deployment != "" && !s.Deployment(q.Deployment).Includes(w) {
				continue
			}
			lines, err := l.runLines(ctx, r, w, q)
			if err != nil {
				return nil, err
			}
			for _, line := range lines {
				line.Deployment, line.Service = w.ID, j.Spec.Name
				all = append(all, line)
			}
		}
	}
	return all, nil
}

// runLines returns the output of the job run r, which belongs to the deployment w. A node saves a run's output only
// after reporting its result, so until then the output is read from the container, even if the run has finished.
func (l *Logs) runLines(ctx context.Context, r fsm.JobRun, w *fsm.Deployment, q Query) ([]NodeLine, error) {
	dir, err := l.outputs(r.ID)
	if err != nil {
		return nil, err
	}
	saved := func() bool {
		names, _ := outputsIn(dir) // the error is ignored here, because outputLines reports it below
		return len(names) > 0
	}
	d := &fsm.Deployment{ID: r.ID}
	if !saved() && l.cfg.Engine() != nil {
		// Reading fails while the engine is removing the container. By then the output has been saved, so fall back to
		// the saved copy.
		if lines, err := l.outputLines(ctx, d, w, q, []string{r.Container}); err == nil || !saved() {
			return lines, err
		}
	}
	return l.outputLines(ctx, d, w, q, nil)
}
