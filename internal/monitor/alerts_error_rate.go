package monitor

import (
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

func (o View) errorRateAlerts() (out []api.Alert) {
	if o.Leader == nil {
		return nil
	}
	for _, r := range o.Leader.ErrorRates {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: api.AlertErrorRate, Object: r.Project, Project: r.Project,
			Message: "project " + r.Project + ": " + r.Message + ". It was not rolled back: " + r.Kept,
			Hint:    "find the cause with kontiki logs " + r.Project + ", then deploy a fix or run: kontiki rollback " + r.Project})
	}
	return out
}

// fromErrorRate requires that this leader has had time to ask the nodes for their counts.
func fromErrorRate(_ View, _ *fsm.Alert, led time.Duration) bool { return led >= time.Minute }
