package monitor

import (
	"fmt"

	"kontiki/api"
	"kontiki/fsm"
)

// trustAlerts tell of the cluster's own authority, and of nodes' certificates, that end without having been replaced. A new authority is made
// when a third of the old one's life is left, and every node in contact has it at once: from a quarter on something is wrong.
func (o View) trustAlerts() (out []api.Alert) {
	now := o.now()
	newest, reported := o.newestAuthority()
	if !reported {
		return nil // it was made a moment ago
	}
	if severity := aging(newest.LatestFrom, newest.LatestUntil, now); severity != "" {
		out = append(out, api.Alert{Severity: severity, Kind: "authority_ends",
			Message: fmt.Sprintf("the cluster's certificate authority ends on %s and has not been replaced; after that the nodes do not know each other", minute(newest.LatestUntil)),
			Hint:    "see why in the log of the leader; replace it now: kontiki authority replace"})
	}
	for n := range o.State.Nodes() {
		has := n.Certificate
		severity := aging(has.From, has.Until, now)
		if severity == "" || has.Latest == newest.Latest && (len(out) > 0 && out[0].Kind == "authority_ends" || has.Until-now > min(renewedBy, (has.Until-has.From)/20)) {
			continue // it has the new authority, and uses that when the old one is about to end
		}
		out = append(out, api.Alert{Severity: severity, Kind: "node_certificate_ends", Object: n.ID,
			Message: fmt.Sprintf("the certificate of node %s ends on %s and has not been replaced", n.ID, minute(has.Until)),
			Hint:    "start the node before then, or see its log if it runs; later it has to join again under a new ID"})
	}
	return out
}

// newestAuthority returns the report of the node that has the newest CA, and whether that is the cluster's current CA.
func (o View) newestAuthority() (newest fsm.NodeCertificate, current bool) {
	for n := range o.State.Nodes() {
		if n.Certificate.LatestFrom >= newest.LatestFrom {
			newest = n.Certificate
		}
	}
	last := o.State.Authority()
	return newest, last == nil || last.Fingerprint == newest.Latest
}

// renewedBy is how long before its end a certificate has been replaced at the latest.
const renewedBy = 12 * hour

// aging says how bad it is that a certificate has not been replaced.
func aging(from, until, now fsm.Time) string {
	switch life := until - from; {
	case until == 0 || until-now > life/4:
		return ""
	case until-now > life/20:
		return api.SeverityWarning
	}
	return api.SeverityCritical
}
