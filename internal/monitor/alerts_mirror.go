package monitor

import (
	"cmp"
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// When the mirror becomes an alert.
const (
	lateMirror  = 30                                      // seconds behind
	freshDamage = fsm.Time(60 * 60 * 1000)                // since rows were found that somebody had changed
	mirrorHint  = "see the logs of the PostgreSQL server" // where nothing better is known
)

// mirrorAlerts are those about the mirror. Nothing but history depends on it: none is critical.
func (o View) mirrorAlerts() []api.Alert {
	var out []api.Alert
	add := func(kind, hint, format string, args ...any) {
		out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: kind, Hint: hint, Message: fmt.Sprintf(format, args...)})
	}
	reported := o.State.Mirror()
	if overflowing(reported) {
		add("mirror_overflow", "repair the database; the dropped history is lost for good",
			"the mirror is behind, at log index %d, and too much history waited for it: %d parts of the history were dropped and will never be in the mirror", reported.Applied, reported.Overflow)
	}
	if o.Leader == nil {
		return out
	}
	m := o.Leader.Mirror
	if m == nil {
		if reported != nil {
			add("mirror_off", "start every node with the same --postgres; or give the mirror up: kontiki mirror forget",
				"the leader, node %s, is not configured with a mirror, though history waits for one", o.Leader.Leader)
		}
		return out
	}
	if v := m.Verified; v != nil && (v.Altered > 0 || v.Found != 0 && o.now()-v.Found < freshDamage) {
		add("mirror_tampered", "find out who writes to the mirror's tables; compare all of them: kontiki mirror verify",
			"somebody changed rows of the mirror: %d were corrected; %d rows of history cannot be", v.Mended(), v.Altered)
	}
	if kind, hint := mirrorTrouble(m); kind != "" {
		add(kind, hint, "the mirror is %s at log index %d, %d entries and %.0f s behind%s", m.State, m.Applied, m.LagEntries, m.LagSeconds, because(m.LastError))
	}
	return out
}

// overflowing reports whether something that the mirror will never get was dropped, and the mirror is still behind it.
func overflowing(m *fsm.Mirrored) bool { return m != nil && m.OverflowIndex > m.Applied }

// mirrorTrouble says what keeps the mirror from being up to date, "" when nothing does.
func mirrorTrouble(m *api.MirrorStatus) (kind, hint string) {
	code := errs.Code("")
	if m.LastError != nil {
		code, hint = m.LastError.Code, m.LastError.Hint
	}
	hint = cmp.Or(hint, mirrorHint)
	switch {
	case m.State == api.MirrorStopped && code != "":
		name := strings.TrimPrefix(strings.TrimSuffix(string(code), "_mirror"), "mirror_") // mirror_foreign, mirror_ahead, mirror_schema_mismatch
		return "mirror_" + name, hint
	case m.State == api.MirrorStopped:
		return "mirror_stopped", hint
	case m.LagSeconds > lateMirror:
		return "mirror_behind", hint
	}
	return "", ""
}

func because(e *api.MirrorError) string {
	if e == nil {
		return ""
	}
	return ": " + e.Message
}
