package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// certificateAlerts are about hosts that have no certificate, or soon will have none. Without acme_email nothing is ordered, which
// is no alert.
func (o View) certificateAlerts() []api.Alert {
	if !certified(o.State) {
		return nil
	}
	ends, fails := o.hostAlerts()
	return append(append(few(ends), few(fails)...), authorityAlerts(o.State, o.now())...)
}

// hostAlerts returns an alert for every certificate that expires, the worst first, and for every one that cannot be ordered.
func (o View) hostAlerts() (ends, fails []api.Alert) {
	now := o.now()
	told := map[string]bool{} // one certificate may serve many hosts
	for _, c := range Certificates(o.State, now) {
		name := cmp.Or(c.Name, c.Host)
		if told[name] {
			continue
		}
		failing := c.Order.Failures > 0 && o.State.Settings().ACMEEmail != ""
		severity := ""
		if c.From == api.CertificateOwn || c.From == api.CertificateACME && failing {
			severity = ending(c.NotAfter, now)
		}
		switch {
		case severity != "":
			message := fmt.Sprintf("the certificate of %s ends on %s: %s", name, minute(c.NotAfter), c.Reason)
			if c.From == api.CertificateOwn {
				message = fmt.Sprintf("%s: %s", name, c.Reason)
			}
			ends = append(ends, api.Alert{Severity: severity, Kind: "certificate_ends", Object: name, Project: c.Project, Message: message, Hint: c.Hint})
		case failing:
			what := "has no certificate"
			if c.From != api.CertificateNone {
				what = "has a certificate that cannot be renewed"
			}
			fails = append(fails, api.Alert{Severity: api.SeverityWarning, Kind: "certificate_fails", Object: name, Project: c.Project,
				Message: fmt.Sprintf("%s %s: %s", name, what, c.Reason), Hint: cmp.Or(c.Hint, "see the log of the node that ordered it")})
		default:
			continue
		}
		told[name] = true
	}
	slices.SortStableFunc(ends, func(a, b api.Alert) int { return cmp.Compare(weight(b.Severity), weight(a.Severity)) })
	return ends, fails
}

// few keeps so many alerts of a kind that somebody reads them, the worst of which come first, and counts the others.
func few(all []api.Alert) []api.Alert {
	if len(all) <= namesInAlert {
		return all
	}
	first := all[namesInAlert]
	return append(all[:namesInAlert:namesInAlert], api.Alert{Severity: first.Severity, Kind: first.Kind,
		Message: fmt.Sprintf("it is the same with the certificates of %d other hosts", len(all)-namesInAlert), Hint: "see them all: kontiki certificates"})
}

// askedAgain is by when an authority that took no orders has been asked again.
const askedAgain = 2 * hour

// authorityAlerts tell that the authority takes no orders: for a while that it has named, or since it was asked last.
func authorityAlerts(s *fsm.State, now fsm.Time) []api.Alert {
	c := s.Cluster()
	if c == nil || c.ACMEPause.Until() <= now-askedAgain {
		return nil
	}
	until := c.ACMEPause.Until()
	away := until > now
	for o := range s.Certificates() { // one that failed then and has not come to another end since
		away = away || o.Order.Failures > 0 && (o.Order.Node != "" || o.UpdatedAt <= until)
	}
	if !away {
		return nil
	}
	directory := cmp.Or(c.Settings.ACMEDirectory, "Let's Encrypt")
	if c.ACME != nil && c.Settings.ACMEDirectory == "" {
		directory = c.ACME.Directory
	}
	return []api.Alert{{Severity: api.SeverityWarning, Kind: "certificate_authority_away",
		Message: fmt.Sprintf("the certificate authority at %s takes no orders at present; hosts that have a certificate are served as before", directory),
		Hint:    "the cluster goes on asking; see the reason: kontiki certificates"}}
}
