package mirror

import (
	"crypto/sha256"
	"strconv"
	"strings"

	"kontiki/fsm"
)

// sumBytes is the length of a checksum, a truncated SHA-256. It detects accidental changes, not tampering: an attacker
// could recompute it.
const sumBytes = 8

// separator separates the fields of a checksum's input.
const separator = "\x1f"

// eventSum is the SQL for the checksum of an event with the table alias e. It matches the sum in event.write.
const eventSum = `substring(sha256(convert_to(concat_ws(E'\x1f', e.deployment, e.index, e.term, ` + eventAt + `, e.phase, e.progress,
	e.attempt, coalesce(e.node, ''), e.message), 'UTF8')) from 1 for 8)`

// auditSum is the SQL for the checksum of an audit record. A record without caller details or changes has the same sum
// as in older versions.
const auditSum = `substring(sha256(convert_to(concat_ws(E'\x1f', e.index, e.ordinal, ` + eventAt + `, e.actor, e.action,
	coalesce(e.object, ''), coalesce(e.refused, ''), CASE WHEN coalesce(e.project, e.token, e.via, e.address, e.request) IS NOT NULL THEN
	concat_ws(E'\x1f', coalesce(e.project, ''), coalesce(e.token, ''), coalesce(e.via, ''), coalesce(e.address, ''), coalesce(e.request, '')) END, e.changes), 'UTF8')) from 1 for 8)`

const eventAt = `coalesce((extract(epoch FROM e.at) * 1000)::bigint::text, '')`

// sum returns the checksum of the parts.
func sum(parts ...string) []byte {
	h := sha256.New()
	for i, p := range parts {
		if i > 0 {
			h.Write([]byte(separator))
		}
		h.Write([]byte(storable(p)))
	}
	return h.Sum(nil)[:sumBytes]
}

func number[T int | uint64](n T) string { return strconv.FormatInt(int64(n), 10) }

func millis(t fsm.Time) string {
	if t == 0 {
		return ""
	}
	return strconv.FormatInt(int64(bounded(t)), 10)
}

// event is a row of deployment_events.
type event struct {
	deployment string
	ordinal    int
	*fsm.Event
}

func (e event) write(l *line) {
	l.text(e.deployment)
	l.index(e.Index)
	l.number(int64(e.ordinal))
	l.index(e.Term)
	l.time(e.At)
	l.text(string(e.Phase))
	l.number(int64(e.Progress))
	l.number(int64(e.Attempt))
	l.textOrNull(e.Node)
	l.text(e.Message)
	l.bytes(sum(e.deployment, number(e.Index), number(e.Term), millis(e.At), string(e.Phase), number(e.Progress), number(e.Attempt), e.Node, e.Message))
}

// record is a row of audit.
type record struct {
	ordinal int
	*fsm.Audit
}

// recordsOf returns the audit records up to an index as rows.
func recordsOf(records []fsm.Audit, upTo uint64) (out []record) {
	ordinal := 0
	for i := range records {
		a := &records[i]
		if a.Index > upTo {
			break
		}
		if ordinal++; i == 0 || records[i-1].Index != a.Index {
			ordinal = 0
		}
		out = append(out, record{ordinal, a})
	}
	return out
}

func (a record) write(l *line) {
	l.index(a.Index)
	l.number(int64(a.ordinal))
	l.time(a.At)
	l.text(a.Actor)
	l.text(string(a.Action))
	l.textOrNull(a.Object)
	l.textOrNull(a.Refused)
	caller := []string{a.Project, a.Token, a.Via, a.Address, a.Request}
	for _, text := range caller {
		l.textOrNull(text)
	}
	l.textOrNull(a.Changes)
	parts := []string{number(a.Index), number(a.ordinal), millis(a.At), a.Actor, string(a.Action), a.Object, a.Refused}
	if strings.Join(caller, "") != "" {
		parts = append(parts, caller...)
	}
	if a.Changes != "" {
		parts = append(parts, a.Changes)
	}
	l.bytes(sum(parts...))
}
