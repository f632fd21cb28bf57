package monitor

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// Watch tracks alerts between the leader's evaluations, to decide when they are raised and resolved in the state. Each
// term has a new Watch. It is not safe for concurrent use.
type Watch struct {
	began time.Time // first evaluation
	seen  map[subject]observation
}

// subject identifies an alert. At most one alert per subject is open.
type subject struct{ kind, object string }

// observation is the recent history of an alert.
type observation struct {
	severity   string    // "" when there is none
	since      time.Time // when the alert appeared or disappeared
	as         time.Time // when the severity last changed
	recordedAt time.Time // when its text was first seen or last written to the state
}

// Minimum intervals between updates of an alert's text. newText applies when the wording changes, and newNumbers when
// only the numbers in it change.
const (
	newText    = time.Minute
	newNumbers = time.Hour
)

// Evaluate compares the current alerts with those in the state and returns the sorted updates. New alerts have no ID
// yet. An alert is raised after it has lasted for alerts.hold, or at once if it reports an
// event. It is resolved after it has been absent for alerts.hold, or longer if it is flapping.
func (w *Watch) Evaluate(o View, at time.Time) []fsm.AlertNote {
	if w.began.IsZero() {
		w.began = at
	}
	now, open := map[subject]api.Alert{}, map[subject]*fsm.Alert{}
	for _, a := range o.Alerts() { // alerts are sorted by severity, highest first
		if s := (subject{a.Kind, a.Object}); now[s].Kind == "" {
			now[s] = a
		}
	}
	for a := range o.State.OpenAlerts() {
		open[subject{a.Kind, a.Object}] = a
	}
	before := w.seen
	w.seen = map[subject]observation{}
	var out []fsm.AlertNote
	note := func(s subject) {
		a, old := now[s], open[s]
		if old != nil && weight(a.Severity) < weight(old.Severity) && !o.canResolve(old, at.Sub(w.began)) {
			return // not enough information to resolve or downgrade the alert
		}
		if old == nil && a.Kind == "" {
			return
		}
		if old != nil && old.OccurredAt != 0 && a.OccurredAt > old.OccurredAt {
			// A later event replaces the alert, so that channels are notified of it.
			out, old = append(out, fsm.AlertNote{ID: old.ID, Kind: old.Kind, Object: old.Object, Over: true}), nil
		}
		is := before[s].next(a.Severity, at)
		if n, changed := is.note(o, a, old, at); changed {
			is.recordedAt = at
			out = append(out, n)
		}
		w.seen[s] = is
	}
	for s := range now {
		note(s)
	}
	for s := range open {
		if _, there := now[s]; !there {
			note(s)
		}
	}
	for s, x := range before {
		// A crash loop alternates between project_unhealthy and project_degraded, so neither may last long enough to be
		// raised. Keep the hold timer of each alert running until the project has recovered. Likewise, each retry
		// of a failover interrupts failover_blocked.
		pending := (s.kind == "project_unhealthy" || s.kind == "project_degraded" || s.kind == "failover_blocked") && x.severity != "" && now[s].Kind == "" && open[s] == nil
		if pending && !o.canResolve(&fsm.Alert{Kind: s.kind, Object: s.object}, at.Sub(w.began)) {
			w.seen[s] = x
		}
	}
	slices.SortStableFunc(out, func(a, b fsm.AlertNote) int { // an alert is resolved before its replacement is created
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Object, b.Object))
	})
	return out
}

// next returns the observation, updated with the severity from a new evaluation.
func (x observation) next(severity string, at time.Time) observation {
	switch {
	case x.since.IsZero():
		return observation{severity, at, at, at}
	case (x.severity == "") != (severity == ""):
		x.since = at
	}
	if x.severity != severity {
		x.severity, x.as = severity, at
	}
	return x
}

// note returns the update for an alert and reports whether it should be committed now. a is the current alert, or the
// zero value if there is none. old is the alert recorded in the state, or nil.
func (x observation) note(o View, a api.Alert, old *fsm.Alert, at time.Time) (n fsm.AlertNote, changed bool) {
	hold := o.State.AlertRules().Hold.Std()
	n = fsm.AlertNote{Severity: a.Severity, Kind: a.Kind, Object: a.Object, Project: a.Project, Message: a.Message, Hint: a.Hint, OccurredAt: a.OccurredAt}
	switch {
	case old == nil: // an event does not flap, and may be reported for less than the hold time
		return n, at.Sub(x.since) >= hold || api.IsEventAlert(a.Kind)
	case a.Kind == "":
		return fsm.AlertNote{ID: old.ID, Kind: old.Kind, Object: old.Object, Over: true}, at.Sub(x.since) >= o.resolveDelay(old, hold)
	}
	n.ID = old.ID
	if a.Severity != old.Severity {
		return n, at.Sub(x.as) >= hold
	}
	untold := old.Told == "" && old.Severity != fsm.SeverityInfo && o.State.SilenceOf(old, o.Now) == nil
	message, hint := errs.ClipTo(a.Message, fsm.MaxAlertText), errs.ClipTo(a.Hint, fsm.MaxAlertText)
	distance := newText
	switch {
	case untold:
		return n, true // no notification was sent yet and the alert is no longer silenced, so update it now
	case message == old.Message && hint == old.Hint:
		return n, false
	case plain(message) == plain(old.Message) && plain(hint) == plain(old.Hint):
		distance = newNumbers
	}
	return n, at.Sub(x.recordedAt) >= distance
}

const (
	recently        = fsm.Time(24 * 60 * 60 * 1000)
	maxResolveDelay = time.Hour
)

// resolveDelay returns how long an alert must be absent before it is resolved. The time doubles for each resolution in the last
// day, so that a flapping condition is one alert instead of a flood of notifications.
func (o View) resolveDelay(a *fsm.Alert, hold time.Duration) time.Duration {
	times := 1
	for was := range o.State.Alerts() {
		if was.Kind == a.Kind && was.Object == a.Object && was.EndedAt != 0 && o.now()-was.EndedAt < recently {
			times++
		}
	}
	return backoff.Exponential(hold, times, max(hold, maxResolveDelay))
}

var numbers = regexp.MustCompile(`\b[0-9][0-9.:hmnsµ]*`)

// plain masks the numbers and durations in a text, which may change while the problem stays the same.
func plain(text string) string { return numbers.ReplaceAllLiteralString(text, "#") }
