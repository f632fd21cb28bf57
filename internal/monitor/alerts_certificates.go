package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// certificateAlerts reports hosts whose certificate is missing or expiring. An unset acme_email disables issuance and
// is not an alert.
func (o View) certificateAlerts() []api.Alert {
	if !certified(o.State) {
		return nil
	}
	ends, fails := o.hostAlerts()
	return slices.Concat(o.summarize(ends), o.summarize(fails), authorityAlerts(o.State, o.now()))
}

// summarize limits the alerts of on-demand hosts separately, so that a project's former customers cannot hide a configured domain.
func (o View) summarize(all []api.Alert) []api.Alert {
	var configured, onDemand []api.Alert
	for _, a := range all {
		if p := o.State.Project(a.Project); p == nil || slices.Contains(p.Domains, a.Object) || strings.HasSuffix(a.Object, "."+o.State.Settings().BaseDomain) {
			configured = append(configured, a)
		} else {
			onDemand = append(onDemand, a)
		}
	}
	summary := "" // the object of the summary for on-demand hosts; each alert needs its own
	if len(configured) > namesInAlert {
		summary = "on-demand"
	}
	return append(summarizeExcess(configured, ""), summarizeExcess(onDemand, summary)...)
}

// lacksDNSCredential reports whether c is a live project's wildcard domain, and nothing will replace its certificate.
func (o View) lacksDNSCredential(c api.Certificate) bool {
	p := o.State.Project(c.Project)
	d := o.State.ActiveOf(p)
	return d != nil && fsm.IsWildcard(c.Host) && slices.Contains(p.Domains, c.Host) && o.State.Settings().DNSCredential == "" &&
		d.Spec.Edge.HTTPS != fsm.HTTPSOff && d.Spec.Edge.DomainCheck == "" && o.State.PassthroughOwner(c.Host) == nil
}

// hostAlerts returns the alerts for expiring certificates, most severe first, and the alerts for certificates that
// cannot be ordered.
func (o View) hostAlerts() (ends, fails []api.Alert) {
	now := o.now()
	told := map[string][]string{} // the projects that each certificate was reported to; one certificate may serve many hosts
	for _, c := range Certificates(o.State, now) {
		name := cmp.Or(c.Name, c.Host)
		if slices.Contains(told[name], c.Project) {
			continue
		}
		object := name
		if len(told[name]) > 0 { // each alert needs its own object
			object = c.Host
		}
		failing := c.Order.Failures > 0 && o.State.Settings().ACMEEmail != ""
		severity := ""
		if c.From == api.CertificateOwn || c.From == api.CertificateACME && (failing || o.lacksDNSCredential(c)) {
			severity = expirySeverity(c.NotAfter, now)
		}
		switch {
		case severity != "":
			message := fmt.Sprintf("the certificate for %s expires on %s: %s", name, minute(c.NotAfter), c.Reason)
			if c.From == api.CertificateOwn {
				message = fmt.Sprintf("%s: %s", name, c.Reason)
			}
			ends = append(ends, api.Alert{Severity: severity, Kind: "certificate_ends", Object: object, Project: c.Project, Message: message, Hint: c.Hint})
		case failing:
			what := "has no certificate"
			if c.From != api.CertificateNone {
				what = "has a certificate that cannot be renewed"
			}
			fails = append(fails, api.Alert{Severity: api.SeverityWarning, Kind: "certificate_fails", Object: object, Project: c.Project,
				Message: fmt.Sprintf("%s %s: %s", name, what, c.Reason), Hint: cmp.Or(c.Hint, "check the log of the node that requested the certificate")})
		default:
			continue
		}
		told[name] = append(told[name], c.Project)
	}
	slices.SortStableFunc(ends, func(a, b api.Alert) int { return cmp.Compare(weight(b.Severity), weight(a.Severity)) })
	return ends, fails
}

// summarizeExcess keeps the first alerts of a list sorted by severity, and replaces the rest with one summary alert.
func summarizeExcess(all []api.Alert, object string) []api.Alert {
	if len(all) <= namesInAlert {
		return all
	}
	first := all[namesInAlert]
	return append(all[:namesInAlert:namesInAlert], api.Alert{Severity: first.Severity, Kind: first.Kind, Object: object,
		Message: fmt.Sprintf("%d more hosts have certificate problems", len(all)-namesInAlert), Hint: "check the status of each certificate: kontiki certificates"})
}

// caRetryWindow is the time within which an unavailable CA is retried.
const caRetryWindow = 2 * hour

// authorityAlerts reports that the ACME CA is not accepting orders: it asked for a pause, or its last response was a
// failure.
func authorityAlerts(s *fsm.State, now fsm.Time) []api.Alert {
	c := s.Cluster()
	if c == nil || c.ACMEPause.Until() <= now-caRetryWindow {
		return nil
	}
	until := c.ACMEPause.Until()
	away := until > now
	for o := range s.Certificates() { // after the pause, keep the alert while an order that failed before then is still waiting for a new result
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
		Message: fmt.Sprintf("the certificate authority at %s is not accepting orders; existing certificates are not affected", directory),
		Hint:    "certificate requests are retried automatically. Check why they failed: kontiki certificates"}}
}
