package monitor

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// trustAlerts reports the problems with the cluster CA and the nodes' certificates, with at most one alert for each node.
func (o View) trustAlerts() []api.Alert {
	out := o.replacementAlerts()
	for _, a := range o.expiryAlerts() {
		if i := slices.IndexFunc(out, func(b api.Alert) bool { return b.Object == a.Object }); i < 0 {
			out = append(out, a)
		} else if a.Severity == api.SeverityCritical {
			out[i] = a
		}
	}
	return out
}

// switchTimeout is how long a ready node may take to switch to a CA that an operator has requested.
const switchTimeout = fsm.Time(5 * 60_000)

// replacementAlerts reports the ready nodes that keep the old CA from being revoked after kontiki authority replace.
func (o View) replacementAlerts() (out []api.Alert) {
	last := o.State.Authority()
	if last == nil || !last.AtOnce || last.Alone {
		return nil
	}
	for n := range o.State.Nodes() {
		if n.State == fsm.NodeReady && n.Certificate.Authority != last.Fingerprint && o.now()-last.CreatedAt >= switchTimeout {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "node_certificate_ends", Object: n.ID,
				Message: fmt.Sprintf("node %s has not switched to the certificate authority that was created on %s, so all nodes still trust the old one", n.ID, minute(last.CreatedAt)),
				Hint:    fmt.Sprintf("check the node's log, and that its data directory is writable and not full; or remove the node: kontiki peers remove %s", n.ID)})
		}
	}
	return out
}

// expiryAlerts reports a cluster CA or node certificate that is about to expire and has not been replaced. The CA is
// normally replaced when a third of its lifetime remains, and reachable nodes get the new CA immediately. If less than
// a quarter remains, the replacement has failed.
func (o View) expiryAlerts() (out []api.Alert) {
	now := o.now()
	newest, reported := o.newestAuthority()
	if !reported {
		return nil // the CA was just created, and no node has reported it yet
	}
	if severity := lifetimeSeverity(newest.LatestFrom, newest.LatestUntil, now); severity != "" {
		out = append(out, api.Alert{Severity: severity, Kind: "authority_ends",
			Message: fmt.Sprintf("the cluster's certificate authority expires on %s and has not been replaced; once it expires, nodes cannot authenticate each other", minute(newest.LatestUntil)),
			Hint:    "check the leader's log for the cause, or replace the certificate authority now with kontiki authority replace"})
	}
	for n := range o.State.Nodes() {
		has := n.Certificate
		severity := lifetimeSeverity(has.From, has.Until, now)
		if severity == "" || has.Latest == newest.Latest && (len(out) > 0 && out[0].Kind == "authority_ends" || has.Until-now > min(renewedBy, (has.Until-has.From)/20)) {
			continue // not expiring, covered by the CA alert, or the node has the new CA and will switch to it in time
		}
		out = append(out, api.Alert{Severity: severity, Kind: "node_certificate_ends", Object: n.ID,
			Message: fmt.Sprintf("the certificate of node %s expires on %s and has not been renewed", n.ID, minute(has.Until)),
			Hint:    "start the node so that it can renew its certificate, or check its log if it is already running. If the certificate expires, the node must rejoin with a new ID"})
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

// renewedBy is how long before its expiry a node certificate should have been renewed.
const renewedBy = 12 * hour

// lifetimeSeverity returns the severity of a certificate's remaining lifetime, or "".
func lifetimeSeverity(from, until, now fsm.Time) string {
	switch life := until - from; {
	case until == 0 || until-now > life/4:
		return ""
	case until-now > life/20:
		return api.SeverityWarning
	}
	return api.SeverityCritical
}
