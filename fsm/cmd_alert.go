package fsm

import (
	"slices"
	"strings"
	"unicode/utf8"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// AlertsNote is the leader's report of alerts that have fired, changed or been resolved.
type AlertsNote struct {
	Alerts []AlertNote `cbor:"alerts"`
}

// AlertNote is the current state of an alert. An unknown ID creates an alert, unless one with the same kind and object
// is already firing.
type AlertNote struct {
	ID       string `cbor:"id"`
	Severity string `cbor:"severity,omitempty"`
	Kind     string `cbor:"kind,omitempty"`
	Object   string `cbor:"object,omitempty"`
	Project  string `cbor:"project,omitempty"`
	Message  string `cbor:"message,omitempty"`
	Hint     string `cbor:"hint,omitempty"`
	Over     bool   `cbor:"over,omitempty"` // the alert is resolved; all fields but ID are ignored
	// OccurredAt is stored in a new alert; see Alert.OccurredAt.
	OccurredAt Time `cbor:"occurred_at,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (AlertsNote) Kind() Kind { return "alerts.note" }

// AlertSilence silences alerts until the given time. An Until of 0 removes the silence.
type AlertSilence struct {
	Alert  string `cbor:"alert"` // the alert kind
	Object string `cbor:"object,omitempty"`
	Until  Time   `cbor:"until,omitempty"`
	Reason string `cbor:"reason,omitempty"`
}

// Kind implements Body.
func (AlertSilence) Kind() Kind { return "alert.silence" }

const (
	keepAlerts  = 1000 // number of resolved alerts to retain
	maxSilences = 1000
)

// MaxAlertText is the length in bytes to which an alert's message and hint are truncated by errs.ClipTo.
const MaxAlertText = 2000

func init() {
	registerAt(Level6, false, applyAlertsNote, func(AlertsNote) string { return "" })
	registerAt(Level6, true, applyAlertSilence, func(b AlertSilence) string { return silenceID(b.Alert, b.Object) })
}

func applyAlertsNote(t *tx, _ Command, b AlertsNote) (any, error) {
	for _, n := range b.Alerts {
		if !ValidID(n.ID) || !n.Over && (n.Kind == "" || !slices.Contains(severities, n.Severity)) {
			return nil, errs.New(errs.BadCommand, "invalid alert: an ID, a kind and a severity are required")
		}
	}
	ended := false
	for _, n := range b.Alerts {
		old := t.state().Alert(n.ID)
		switch {
		case n.Over && old != nil && old.EndedAt == 0:
			t.resolveAlert(*old)
			ended = true
		case n.Over || old != nil && old.EndedAt != 0 || old == nil && t.state().OpenAlert(n.Kind, n.Object) != nil:
		default:
			t.noteAlert(old, n)
		}
	}
	if ended {
		t.pruneAlerts()
	}
	return nil, nil
}

// noteAlert creates or updates an alert, and notifies channels if they have not received it yet or its
// severity has increased.
func (t *tx) noteAlert(old *Alert, n AlertNote) {
	a := Alert{ID: n.ID, Kind: n.Kind, Object: n.Object, Project: n.Project, BeganAt: t.now}
	if old != nil {
		a = *old
	} else if t.has(feature.OutageNotices) {
		a.OccurredAt = n.OccurredAt
	}
	grew := a.Told != "" && moreSevere(n.Severity, a.Told)
	a.Severity, a.Message, a.Hint = n.Severity, errs.ClipTo(n.Message, MaxAlertText), errs.ClipTo(n.Hint, MaxAlertText)
	silenced := t.state().SilenceOf(&a, t.now) != nil && !(old != nil && moreSevere(n.Severity, old.Severity))
	if a.Severity != SeverityInfo && !silenced && (a.Told == "" || grew) {
		event := NoticeAlert
		if grew {
			event = NoticeWorse
		}
		a.Told = a.Severity
		t.notify(a.notice(event))
	}
	put(t, tableAlerts, &a, &a.Indexes)
}

// resolveAlert ends a firing alert, and notifies channels if they have received it.
func (t *tx) resolveAlert(a Alert) {
	a.EndedAt = t.now
	if a.Told != "" {
		over := a.notice(NoticeOver)
		over.Hint = "" // a resolved alert needs no action
		t.notify(over)
	}
	put(t, tableAlerts, &a, &a.Indexes)
}

// endAlerts resolves the alerts of a project that is being deleted, and removes its silences, so that a later project of that name
// inherits neither.
func (t *tx) endAlerts(project string) {
	for _, x := range collect(t.state().Silences()) {
		// An alert that has not fired yet is recognized by its object, unless a node or channel has that name too.
		named := x.Object == project && t.state().Node(project) == nil && x.Kind != AlertChannelFailing || strings.HasPrefix(x.Object, project+"/")
		if named && t.state().OpenAlert(x.Kind, x.Object) == nil || t.state().ProjectOfAlert(x.Kind, x.Object) == project {
			erase(t, tableSilences, x)
		}
	}
	for _, a := range collect(t.state().Alerts()) {
		if a.Project == project && a.EndedAt == 0 {
			t.resolveAlert(*a)
		}
	}
	t.pruneAlerts()
}

// pruneAlerts removes the oldest resolved alerts.
func (t *tx) pruneAlerts() {
	var over []*Alert
	for a := range t.state().Alerts() {
		if a.EndedAt != 0 {
			over = append(over, a)
		}
	}
	for _, a := range over[:max(0, len(over)-keepAlerts)] {
		erase(t, tableAlerts, a)
	}
}

func applyAlertSilence(t *tx, cmd Command, b AlertSilence) (any, error) {
	if b.Alert == "" || len(b.Alert) > 63 || len(b.Object) > maxDomain || !Printable(b.Alert) || !Printable(b.Object) || strings.Contains(b.Alert, "/") {
		return nil, invalid("kind", "unknown alert kind %q", clip(b.Alert)).WithHint("list the alerts with: kontiki alerts")
	}
	old := get[Silence](t.state(), tableSilences, byID, silenceID(b.Alert, b.Object))
	if b.Until == 0 {
		if old == nil {
			return nil, errs.New(errs.NotFound, "%s is not silenced", clip(b.Alert)).WithHint("list the silences with: kontiki alerts")
		}
		erase(t, tableSilences, old)
		return nil, nil
	}
	switch {
	case b.Until <= t.now || b.Until > t.now+Time(Longest):
		return nil, invalid("until", "the silence must end in the future and last at most 720h").WithHint("choose a duration of at most 720h")
	case b.Reason == "" || len(b.Reason) > maxReason || !utf8.ValidString(b.Reason) || !Printable(b.Reason):
		return nil, invalid("reason", "the reason for the silence is missing or invalid").WithHint("explain in one line why the alert is silenced")
	}
	var over []*Silence
	last := 0
	for x := range t.state().Silences() {
		if x.Until <= t.now {
			over = append(over, x)
		} else if x != old {
			last++
		}
	}
	if last >= maxSilences {
		return nil, errs.New(errs.Conflict, "the limit of %d silences is reached", maxSilences).WithHint("remove the silences that you no longer need; list them with: kontiki alerts")
	}
	for _, x := range over {
		erase(t, tableSilences, x)
	}
	x := Silence{Kind: b.Alert, Object: b.Object, Until: b.Until, Reason: b.Reason, By: cmd.Actor, At: t.now}
	put(t, tableSilences, &x, &x.Indexes)
	return nil, nil
}
