package secret

import (
	"slices"
	"strings"
)

const (
	// Hidden replaces a masked value.
	Hidden = "***"
	// minSecretLength is the minimum length of a masked value, in bytes. Masking every "1" and "on" would make logs
	// unreadable.
	minSecretLength = 4
)

// Masker hides secret values in text. It is immutable once created.
type Masker struct {
	find  *automaton
	dumps *dumps
}

// NewMasker returns a Masker for all values of at least four bytes, for each line of multi-line values, and for their
// base64, hex, URL, JSON and quoted encodings. Values transformed in other ways are not detected.
func NewMasker(values []string) *Masker {
	needles := map[string]bool{}
	for _, v := range values {
		addNeedles(needles, v)
	}
	if len(needles) == 0 {
		return &Masker{}
	}
	return &Masker{newAutomaton(needles), newDumps(values)}
}

// Mask replaces every occurrence of a value with ***. Overlapping or adjacent occurrences are merged.
func (m *Masker) Mask(text string) string {
	if m.find == nil {
		return text
	}
	var spans spans
	at := int32(0)
	for i := range len(text) {
		at = m.find.step(at, text[i])
		spans.add(i+1-int(m.find.nodes[at].match), i+1)
	}
	if m.dumps.in(text) {
		spans = spans.with(m.dumps.spans(text))
	}
	if len(spans) == 0 {
		return text
	}
	var out strings.Builder
	done := 0
	for _, s := range spans {
		out.WriteString(text[done:s.from])
		out.WriteString(Hidden)
		done = s.to
	}
	out.WriteString(text[done:])
	return out.String()
}

// span is a part of a text, [from, to).
type span struct{ from, to int }

// spans is a sorted list of spans that neither overlap nor touch.
type spans []span

// add appends a span that ends after all others, merging as needed. An empty span is ignored.
func (s *spans) add(from, to int) {
	if from == to {
		return
	}
	list := *s
	for len(list) > 0 && list[len(list)-1].to >= from {
		from = min(from, list[len(list)-1].from)
		list = list[:len(list)-1]
	}
	*s = append(list, span{from, to})
}

// with returns the union of s and other.
func (s spans) with(other spans) (all spans) {
	both := slices.Concat(s, other)
	slices.SortFunc(both, func(a, b span) int { return a.to - b.to })
	for _, one := range both {
		all.add(one.from, one.to)
	}
	return all
}
