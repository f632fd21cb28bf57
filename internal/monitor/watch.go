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

// Watch is what a leader remembers from one look at the cluster to the next, so that it can tell the state which alerts have begun and
// which are over. Each term has a new one. One goroutine uses it.
type Watch struct {
	began time.Time // the first look
	seen  map[subject]sighting
}

// subject is what there is one alert about at a time.
type subject struct{ kind, object string }

// sighting is how an alert has been lately.
type sighting struct {
	severity string    // "" when there is none
	since    time.Time // that there has been one, or none
	as       time.Time // that it has had this severity
	told     time.Time // that its text in the state was looked at or written
}

// How often the text of an alert is written anew when it has changed, and when only its numbers have.
const (
	newText    = time.Minute
	newNumbers = time.Hour
)

// Look compares what is seen with the alerts of the state. It gives what the state is to be told, sorted; those that begin have no ID yet.
// What begins has lasted for the setting alerts.hold, and what is over was gone for as long, or longer when it keeps coming back.
func (w *Watch) Look(o View, at time.Time) []fsm.AlertNote {
	if w.began.IsZero() {
		w.began = at
	}
	now, open := map[subject]api.Alert{}, map[subject]*fsm.Alert{}
	for _, a := range o.Alerts() { // the worst first
		if s := (subject{a.Kind, a.Object}); now[s].Kind == "" {
			now[s] = a
		}
	}
	for a := range o.State.OpenAlerts() {
		open[subject{a.Kind, a.Object}] = a
	}
	before := w.seen
	w.seen = map[subject]sighting{}
	var out []fsm.AlertNote
	note := func(s subject) {
		a, old := now[s], open[s]
		if old != nil && weight(a.Severity) < weight(old.Severity) && !o.certain(old, at.Sub(w.began)) {
			return // it may be as bad as it was
		}
		if old == nil && a.Kind == "" {
			return
		}
		is := before[s].next(a.Severity, at)
		if n, changed := is.note(o, a, old, at); changed {
			is.told = at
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
		// A crash loop alternates between these two. The hold time of each keeps running until the project has recovered.
		pending := (s.kind == "project_unhealthy" || s.kind == "project_degraded") && x.severity != "" && now[s].Kind == "" && open[s] == nil
		if pending && !o.certain(&fsm.Alert{Kind: s.kind, Object: s.object}, at.Sub(w.began)) {
			w.seen[s] = x
		}
	}
	slices.SortFunc(out, func(a, b fsm.AlertNote) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Object, b.Object), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// next is the sighting after another look.
func (x sighting) next(severity string, at time.Time) sighting {
	switch {
	case x.since.IsZero():
		return sighting{severity, at, at, at}
	case (x.severity == "") != (severity == ""):
		x.since = at
	}
	if x.severity != severity {
		x.severity, x.as = severity, at
	}
	return x
}

// note says what the state is to be told of an alert that is as a is now, with Kind "" when there is none, and as old is in the state, nil
// when it is not there.
func (x sighting) note(o View, a api.Alert, old *fsm.Alert, at time.Time) (n fsm.AlertNote, changed bool) {
	hold := o.State.AlertRules().Hold.Std()
	n = fsm.AlertNote{Severity: a.Severity, Kind: a.Kind, Object: a.Object, Project: a.Project, Message: a.Message, Hint: a.Hint}
	switch {
	case old == nil:
		return n, at.Sub(x.since) >= hold
	case a.Kind == "":
		return fsm.AlertNote{ID: old.ID, Kind: old.Kind, Object: old.Object, Over: true}, at.Sub(x.since) >= o.calm(old, hold)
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
		return n, true // its silence is over
	case message == old.Message && hint == old.Hint:
		return n, false
	case plain(message) == plain(old.Message) && plain(hint) == plain(old.Hint):
		distance = newNumbers
	}
	return n, at.Sub(x.told) >= distance
}

const (
	recently = fsm.Time(24 * 60 * 60 * 1000)
	mostCalm = time.Hour
)

// calm is how long an alert has to be gone before it is over: twice as long for each time that this was so within the last day. So what comes
// and goes all the time becomes one alert, and no flood of messages.
func (o View) calm(a *fsm.Alert, hold time.Duration) time.Duration {
	times := 1
	for was := range o.State.Alerts() {
		if was.Kind == a.Kind && was.Object == a.Object && was.EndedAt != 0 && o.now()-was.EndedAt < recently {
			times++
		}
	}
	return backoff.Doubled(hold, times, max(hold, mostCalm))
}

var numbers = regexp.MustCompile(`\b[0-9][0-9.:hmnsµ]*`)

// plain is a text without its numbers and durations, which may count up while nothing else changes.
func plain(text string) string { return numbers.ReplaceAllLiteralString(text, "#") }
