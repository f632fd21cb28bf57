package dashboard

import (
	"kontiki/api"
)

// verdict is how the cluster is, in one word, with the reason and what to do.
type verdict struct {
	State  string // the class and, in lower case, the word: ok, degraded, critical or unknown
	Word   string
	Reason string
	Hint   string
	Alerts int // to look at: those for information, and silenced ones, are not
	More   int // of them, those that are not the reason
}

// judge makes one verdict of the alerts. What cannot be known is not called well.
func judge(h api.MonitoringHealth) verdict {
	v := verdict{State: h.Status}
	v.Reason = "What is wrong is known, and silenced."
	for _, a := range h.Alerts { // the worst first
		if a.Severity == api.SeverityInfo || a.Silenced != 0 {
			continue
		}
		if v.Alerts++; v.Alerts == 1 {
			v.Reason, v.Hint = sentence(a.Message), a.Hint
		}
	}
	v.More = max(0, v.Alerts-1)
	if h.Unknown != "" && h.Status != api.HealthCritical {
		v.State, v.Reason, v.Hint, v.More = "unknown", "The leader cannot be asked: "+h.Unknown+".", "ask another node, or see whom this one reaches: kontiki peers", v.Alerts
	}
	switch v.State {
	case api.HealthOK:
		v.Word, v.Reason = "Well", "Nothing needs anybody."
	case api.HealthDegraded:
		v.Word = "Degraded"
	case api.HealthCritical:
		v.Word = "Critical"
	default:
		v.State, v.Word = "unknown", "Unknown"
	}
	return v
}
