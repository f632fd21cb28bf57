package reconcile

import (
	"fmt"

	"kontiki/fsm"
)

// planOnDemand stops releases on demand that are idle, or all of them when the setting is off, and places those that do not
// serve yet. Every pass looks at them, because users wait for them. They are few.
func (p *planner) planOnDemand() {
	for d := range p.s.OnDemand() {
		if p.settings.OnDemand == "off" {
			p.end(d, "no replaced version is to run on demand any more")
			continue
		}
		if idle := p.settings.WantedIdle.Std(); p.o.SinceRequest[d.ID] >= idle {
			p.end(d, fmt.Sprintf("nobody has asked for its own host for %s", idle))
			continue
		}
		p.replenish(d)
	}
}

func (p *planner) end(d *fsm.Deployment, reason string) {
	if p.ended == nil {
		p.ended = map[string]bool{}
	}
	p.ended[d.ID] = true
	p.emit(fsm.ReleaseUnwanted{ID: d.ID, WantedAt: d.WantedAt, Reason: reason})
}
