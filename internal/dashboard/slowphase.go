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

// A phase is late when it takes longer than twice its usual duration plus lateBy. The usual duration is the median of
// recent successful deployments.
const (
	lateBy    = 10 * time.Second
	comparedN = 3
)

// findLate marks the current phase if it is much slower than in the project's recent deployments.
func (v *visit) findLate(p *deploymentPage) error {
	at := slices.IndexFunc(p.Steps, func(s phaseStep) bool { return s.State == "running" })
	if at < 0 || p.Steps[at].Took < lateBy {
		return nil
	}
	var worked api.Page[fsm.Deployment]
	q := url.Values{"status": {string(fsm.StatusSuperseded)}, "limit": {fmt.Sprint(comparedN)}}
	if err := v.ask.get("/api/projects/"+url.PathEscape(p.Project)+"/deployments", q, &worked); err != nil {
		return err
	}
	if p.Serves != nil {
		worked.Items = append([]fsm.Deployment{*p.Serves}, worked.Items...)
	}
	var times []time.Duration
	for _, brief := range worked.Items {
		var d fsm.Deployment
		err := v.ask.get("/api/deployments/"+url.PathEscape(brief.ID), nil, &d)
		if errs.CodeOf(err) == errs.NotFound {
			continue
		}
		if err != nil {
			return err
		}
		if s := workIn(d, p.Steps[at].Phase, d.FinishedAt); s.Took > 0 && s.State == "" && d.Source.Type == p.Source.Type {
			times = append(times, s.Took)
		}
	}
	if len(times) == 0 {
		return nil
	}
	slices.Sort(times)
	if usual := times[len(times)/2]; p.Steps[at].Took > 2*usual+lateBy {
		p.Steps[at].Usually = usual
	}
	return nil
}
