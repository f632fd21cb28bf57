package dashboard

import (
	"fmt"
	"net/url"
	"slices"
	"time"

	"kontiki/api"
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
	var succeeded api.Page[fsm.Deployment]
	q := url.Values{"status": {string(fsm.StatusSuperseded)}, "limit": {fmt.Sprint(sampleSize)}}
	if err := v.api.get("/api/projects/"+url.PathEscape(p.Project)+"/deployments", q, &succeeded); err != nil {
		return err
	}
	if p.Live != nil {
		succeeded.Items = append([]fsm.Deployment{*p.Live}, succeeded.Items...)
	}
	var times []time.Duration
	for _, item := range succeeded.Items {
		var d fsm.Deployment
		err := v.api.get("/api/deployments/"+url.PathEscape(item.ID), nil, &d)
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
