package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// Alert is a problem that needs attention, from when it fires until it is resolved. The leader commits alerts to the Raft
// log, so they are the same on every node and survive a leader change.
type Alert struct {
	ID       string `json:"id"`
	Severity string `json:"severity"` // SeverityInfo, SeverityWarning or SeverityCritical
	Kind     string `json:"kind"`
	Object   string `json:"object,omitempty"`
	Project  string `json:"project,omitempty"` // the affected project; "" for the cluster
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
	BeganAt  Time   `json:"began_at"`
	EndedAt  Time   `json:"ended_at,omitzero"` // 0 while the alert is firing
	// Told is the highest severity that channels were notified of, or "" if they were not notified. Channels are
	// notified again when the alert is resolved, but not when its severity drops.
	Told string `json:"told,omitempty"`
	// OccurredAt is the time of the event that the alert reports, or 0. It lets any leader recognize a later event.
	OccurredAt Time `json:"-" cbor:"occurred_at,omitempty" level:"9,optional"`
	Indexes
}

// The severities. Channels are never notified of SeverityInfo.
const (
	SeverityInfo     = "info"
	SeverityWarning  = "warning"
	SeverityCritical = "critical"
)

var severities = []string{SeverityInfo, SeverityWarning, SeverityCritical}

// Silence suppresses notifications for alerts of one kind and object until a given time.
type Silence struct {
	Kind   string `json:"kind"`
	Object string `json:"object,omitempty"` // "" matches every object
	Until  Time   `json:"until"`
	Reason string `json:"reason"`
	By     string `json:"by"`
	At     Time   `json:"at"`
	Indexes
}

func silenceID(kind, object string) string { return kind + "/" + object }

// Covers reports whether the silence matches the alert.
func (x *Silence) Covers(a *Alert) bool {
	return x.Kind == a.Kind && (x.Object == "" || x.Object == a.Object)
}

// Alert returns the alert with the given ID, or nil.
func (s *State) Alert(id string) *Alert { return get[Alert](s, tableAlerts, byID, id) }

// ProjectOfAlert returns the project that owns the alerts of this kind and object. It returns "" for cluster alerts and
// for an empty object.
func (s *State) ProjectOfAlert(kind, object string) string {
	if object == "" {
		return ""
	}
	if a := s.OpenAlert(kind, object); a != nil {
		return a.Project
	}
	if (strings.HasPrefix(kind, "project_") || kind == "restart_loop") && s.Project(object) != nil {
		return object
	}
	project := ""
	for a := range s.Alerts() { // if several alerts match, use the last
		if a.Kind == kind && a.Object == object {
			project = a.Project
		}
	}
	return project
}

// Alerts iterates over all retained alerts, oldest first.
func (s *State) Alerts() func(yield func(*Alert) bool) { return all[Alert](s, tableAlerts) }

// OpenAlerts iterates over the firing alerts, by kind and object.
func (s *State) OpenAlerts() func(yield func(*Alert) bool) {
	return walk[Alert](s.txn.Get(tableAlerts, byHeld+"_prefix", []byte(nil)))
}

// OpenAlert returns the firing alert with the given kind and object, or nil.
func (s *State) OpenAlert(kind, object string) *Alert {
	for a := range walk[Alert](s.txn.Get(tableAlerts, byHeld, key(kind, object))) {
		return a
	}
	return nil
}

// openKey is the index key of firing alerts.
func openKey(a *Alert) []byte {
	if a.EndedAt != 0 {
		return nil
	}
	return key(a.Kind, a.Object)
}

// Silences iterates over all silences, including expired ones, by kind and object.
func (s *State) Silences() func(yield func(*Silence) bool) { return all[Silence](s, tableSilences) }

// SilenceOf returns the silence that applies to an alert at the given time, or nil.
func (s *State) SilenceOf(a *Alert, now Time) *Silence {
	for x := range s.Silences() {
		if x.Until > now && x.Covers(a) {
			return x
		}
	}
	return nil
}

// AlertRules holds the alert thresholds. Zero fields take their values from DefaultAlertRules.
type AlertRules struct {
	// A disk is low when its free space is below both DiskLow percent and DiskLowBytes. DiskFull and DiskFullBytes
	// define nearly full in the same way.
	DiskLow        int    `json:"disk_low,omitempty"`
	DiskLowBytes   int64  `json:"disk_low_bytes,omitempty"`
	DiskFull       int    `json:"disk_full,omitempty"`
	DiskFullBytes  int64  `json:"disk_full_bytes,omitempty"`
	Behind         int    `json:"behind,omitempty"`          // maximum replication lag, in log entries
	SlowWrite      Millis `json:"slow_write,omitempty"`      // maximum duration of a write to a node's Raft log
	Restarts       int    `json:"restarts,omitempty"`        // number of restarts of one container that triggers an alert
	RestartsWithin Millis `json:"restarts_within,omitempty"` // time window in which Restarts is counted
	LongDrain      Millis `json:"long_drain,omitempty"`      // maximum duration of a node's drain
	RepairAttempts int    `json:"repair_attempts,omitempty"` // number of failed attempts at one repair that triggers an alert
	// Hold is how long a condition must last before its alert is committed and channels are notified, and how long it
	// must be absent before the alert is resolved.
	Hold Millis `json:"hold,omitempty"`
}

// DefaultAlertRules returns the thresholds of a new cluster.
func DefaultAlertRules() AlertRules {
	return AlertRules{DiskLow: 10, DiskLowBytes: 10 << 30, DiskFull: 3, DiskFullBytes: 1 << 30, Behind: 1000, SlowWrite: 300, Restarts: 5, RestartsWithin: 600_000, LongDrain: 600_000, RepairAttempts: 5, Hold: 30_000}
}

// AlertRules returns the effective thresholds. Below Level6 they cannot be configured and are the defaults.
func (s *State) AlertRules() AlertRules { return s.Settings().Alerts.complete() }

func (r AlertRules) complete() AlertRules {
	d := DefaultAlertRules()
	r.DiskLowBytes, r.DiskFullBytes = cmp.Or(r.DiskLowBytes, d.DiskLowBytes), cmp.Or(r.DiskFullBytes, d.DiskFullBytes)
	for _, x := range []struct{ is, or *int }{{&r.DiskLow, &d.DiskLow}, {&r.DiskFull, &d.DiskFull}, {&r.Behind, &d.Behind}, {&r.Restarts, &d.Restarts}, {&r.RepairAttempts, &d.RepairAttempts}} {
		if *x.is == 0 {
			*x.is = *x.or
		}
	}
	for _, x := range []struct{ is, or *Millis }{{&r.SlowWrite, &d.SlowWrite}, {&r.RestartsWithin, &d.RestartsWithin}, {&r.LongDrain, &d.LongDrain}, {&r.Hold, &d.Hold}} {
		if *x.is == 0 {
			*x.is = *x.or
		}
	}
	return r
}

func (r AlertRules) validate(bad func(field, hint string) error) error {
	r = r.complete()
	switch {
	case r.DiskLow < 1 || r.DiskLow > 99:
		return bad("alerts.disk_low", "use a percentage from 1 to 99")
	case r.DiskFull < 1 || r.DiskFull > r.DiskLow:
		return bad("alerts.disk_full", "use a percentage between 1 and the alerts.disk_low setting")
	case r.DiskLowBytes < 1:
		return bad("alerts.disk_low_bytes", "use 1 or more")
	case r.DiskFullBytes < 1 || r.DiskFullBytes > r.DiskLowBytes:
		return bad("alerts.disk_full_bytes", "use a size between 1 and the alerts.disk_low_bytes setting")
	case r.Behind < 1:
		return bad("alerts.behind", "use 1 or more")
	case r.Restarts < 1:
		return bad("alerts.restarts", "use 1 or more")
	case r.RepairAttempts < 1:
		return bad("alerts.repair_attempts", "use 1 or more")
	}
	for _, x := range []struct {
		name  string
		value Millis
	}{{"slow_write", r.SlowWrite}, {"restarts_within", r.RestartsWithin}, {"long_drain", r.LongDrain}, {"hold", r.Hold}} {
		if x.value < 1 || x.value > Longest {
			return bad("alerts."+x.name, "use a positive duration of at most 720h")
		}
	}
	return nil
}

// moreSevere reports whether severity a is higher than b.
func moreSevere(a, b string) bool { return slices.Index(severities, a) > slices.Index(severities, b) }
