package secret

import (
	"slices"
	"strings"
)

const (
	// Hidden stands where a value was.
	Hidden = "***"
	// shortest is how many bytes a value has at least to be masked: hiding every "1" and "on" would leave no log to read.
	shortest = 4
)

// Masker hides values in text for people. It is made once for a set of values and then only read.
type Masker struct {
	find  *automaton
	dumps *dumps
}

// NewMasker makes a masker for every value of four or more bytes, for each line of those that have several, and for
// their forms in base64, hex, URLs, JSON and quoted strings. A value that has been changed in any other way is not found.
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

// Mask gives the text with every occurrence of a value replaced by ***. Where occurrences overlap or touch, all of them
// go into one.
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

// spans are in order and neither overlap nor touch.
type spans []span

// add puts in a span that ends behind all others; an empty one changes nothing.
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

// with gives the spans of both.
func (s spans) with(other spans) (all spans) {
	both := slices.Concat(s, other)
	slices.SortFunc(both, func(a, b span) int { return a.to - b.to })
	for _, one := range both {
		all.add(one.from, one.to)
	}
	return all
}
