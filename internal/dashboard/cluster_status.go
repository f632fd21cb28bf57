package dashboard

import (
	"kontiki/api"
)

// overallStatus is the cluster's overall status, with the reason and a hint.
type overallStatus struct {
	State  string // CSS class: ok, degraded, critical or unknown
	Label  string
	Reason string
	Cause  api.Alert // the alert in Reason, which has the hint
	Alerts int       // number of alerts, excluding informational and silenced ones
	More   int       // number of alerts besides the one in Reason
}

// overallStatusOf derives the overall status from the alerts. A cluster whose state is unknown is never reported as healthy.
func overallStatusOf(h api.MonitoringHealth) overallStatus {
	v := overallStatus{State: h.Status}
	v.Reason = "All active alerts are silenced."
	for _, a := range h.Alerts { // alerts are sorted by severity, highest first
		if a.Severity == api.SeverityInfo || a.Silenced != 0 {
			continue
		}
		if v.Alerts++; v.Alerts == 1 {
			v.Reason, v.Cause = sentence(a.Message), a
		}
	}
	v.More = max(0, v.Alerts-1)
	if h.Unknown != "" && h.Status != api.HealthCritical {
		v.State, v.Reason, v.Cause, v.More = "unknown", "The leader is unreachable: "+h.Unknown+".", api.Alert{Hint: "try another node, or check which peers this node can reach: kontiki peers"}, v.Alerts
	}
	switch v.State {
	case api.HealthOK:
		v.Label, v.Reason = "Healthy", "All systems operational."
	case api.HealthDegraded:
		v.Label = "Degraded"
	case api.HealthCritical:
		v.Label = "Critical"
	default:
		v.State, v.Label = "unknown", "Unknown"
	}
	return v
}
