package dashboard

import (
	"slices"
	"time"

	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// A phase counts as slow when it takes longer than twice its usual duration plus slowMargin. The usual duration is the
// median of recent successful deployments.
const (
	slowMargin = 10 * time.Second
	sampleSize = 3
)

// markSlowPhase marks the current phase if it is much slower than in the project's recent deployments.
func (v *request) markSlowPhase(p *deploymentPage) error {
	at := slices.IndexFunc(p.Steps, func(s phaseStep) bool { return s.State == "running" })
	if at < 0 || p.Steps[at].Took < slowMargin {
		return nil
	}
	succeeded, err := v.api.Deployments(v.Context(), client.Filter{Project: p.Project, Status: fsm.StatusSuperseded, Limit: sampleSize})
	if err != nil {
		return err
	}
	if p.Live != nil {
		succeeded.Items = append([]fsm.Deployment{*p.Live}, succeeded.Items...)
	}
	var times []time.Duration
	for _, item := range succeeded.Items {
		d, err := v.api.Deployment(v.Context(), item.ID)
		if errs.CodeOf(err) == errs.NotFound {
			continue
		}
		if err != nil {
			return err
		}
		if s := summarizePhase(d, p.Steps[at].Phase, d.FinishedAt); s.Took > 0 && s.State == "" && d.Source.Type == p.Source.Type {
			times = append(times, s.Took)
		}
	}
	if len(times) == 0 {
		return nil
	}
	slices.Sort(times)
	if usual := times[len(times)/2]; p.Steps[at].Took > 2*usual+slowMargin {
		p.Steps[at].Typical = usual
	}
	return nil
}
