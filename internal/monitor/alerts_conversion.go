package monitor

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// conversionAlerts returns an alert for each project in which a deployment that did not go live has opened a database with a newer
// image, until that image has gone live or the data has been restored.
func (o View) conversionAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		if len(p.Volumes) == 0 {
			continue
		}
		var wentLive []*fsm.Deployment
		for w := range o.State.WorkloadsOf(p.Name) {
			if w.CreatedAt+fsm.ConversionWindow < o.now() {
				break
			}
			if !w.Preview && !w.Stopped && (w.Status == fsm.StatusActive || w.Status == fsm.StatusSuperseded) {
				wentLive = append(wentLive, w)
			}
			retried := func(later *fsm.Deployment) bool { return later.Service == w.Service && later.SameImage(w) }
			text := w.PhaseMetadata[fsm.MetadataConversion]
			if text == "" || !w.Status.InVain() || o.State.ConversionWarning(w) == "" || p.RestoredAfter(w) || slices.ContainsFunc(wentLive, retried) {
				continue
			}
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: api.AlertDatabaseConverted, Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("deployment #%d of project %s did not go live, but may have converted a database's files", w.Number, p.Name), Hint: text})
			break
		}
	}
	return out
}
