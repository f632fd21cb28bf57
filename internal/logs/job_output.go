package logs

import (
	"context"

	"kontiki/fsm"
)

// jobLines returns the output of the job runs on this node that a query asks for. A run's output is stored like that of a
// deployment, under the run's ID, and its lines have the job's name as their service.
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

// runLines returns the output of a run of the workload w. A node saves the output after it has reported the result, so a
// finished run's container is read until its output has been saved.
func (l *Logs) runLines(ctx context.Context, r fsm.JobRun, w *fsm.Deployment, q Query) ([]NodeLine, error) {
	dir, err := l.outputs(r.ID)
	if err != nil {
		return nil, err
	}
	saved := func() bool {
		names, _ := outputsIn(dir) // outputLines returns the same error
		return len(names) > 0
	}
	d := &fsm.Deployment{ID: r.ID, Spec: w.Spec}
	if !saved() && l.cfg.Engine() != nil {
		// The engine refuses to read a container while it is being removed, but by then the output has been saved.
		if lines, err := l.outputLines(ctx, d, q, []string{r.Container}); err == nil || !saved() {
			return lines, err
		}
	}
	return l.outputLines(ctx, d, q, nil)
}
