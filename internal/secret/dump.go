package secret

import "strings"

// dumps knows every shortest bytes in a row of each value. So a value is found in hexadecimal however a program groups and breaks
// the digits, and wherever in a line it begins.
type dumps struct {
	known map[uint32]bool
	maybe [1 << 10]uint64 // a bit for the lower half of each known one: it spares nearly all other digits the look into known
}

func newDumps(values []string) *dumps {
	d := &dumps{known: map[uint32]bool{}}
	for _, value := range values {
		var window uint32
		for i := range len(value) {
			window = window<<8 | uint32(value[i])
			if i+1 >= shortest && strings.TrimSpace(value[i+1-shortest:i+1]) != "" {
				d.know(window)
				d.know(window&0xff00ff<<8 | window>>8&0xff00ff) // as hexdump and od -x write it: in numbers of two bytes
			}
		}
	}
	return d
}

func (d *dumps) know(window uint32) {
	d.known[window] = true
	d.maybe[uint16(window)>>6] |= 1 << (window & 63)
}

// dumpScan reads a text for digits of known bytes.
type dumpScan struct {
	window uint32 // the last eight digits
	digits int    // so many without anything else between them than two spaces
	spaces int    // since the last of them
	dumped int    // where the last known bytes end whose digits are in groups, in this line; 0 for none
}

// What a byte is in a dump, if it is no digit.
const (
	aSpace = 16 + iota
	another
)

var inDump = func() (kinds [256]uint8) {
	for c := range kinds {
		kinds[c] = another
		if at := strings.IndexByte("0123456789abcdef", byte(c)|0x20); at >= 0 && (c >= '0' && c <= '9' || c >= 'A') {
			kinds[c] = uint8(at)
		}
	}
	kinds[' '] = aSpace
	return kinds
}()

// in reports whether there may be digits of known bytes in a text, which spans then tells. Ordinary text has something else in every few bytes, so most of it
// is not even looked at.
func (d *dumps) in(text string) bool {
	for from := 0; from+2*shortest <= len(text); {
		last := from + 2*shortest - 1
		for last >= from && inDump[text[last]] != another {
			last--
		}
		if last >= from {
			from = last + 1
			continue
		}
		window := uint32(0)
		for ; from < len(text); from++ {
			kind := inDump[text[from]]
			if kind == another {
				break
			}
			if kind == aSpace {
				continue
			}
			if window = window<<4 | uint32(kind); d.has(window) {
				return true
			}
		}
	}
	return false
}

// spans gives where known bytes are, and the text beside them.
func (d *dumps) spans(text string) (found spans) {
	var s dumpScan
	for i := range len(text) {
		if text[i] == '\n' {
			found.add(s.column(text, i), i)
		}
		found.add(s.step(d, text, i), i+1)
	}
	found.add(s.column(text, len(text)), len(text))
	return found
}

func (d *dumps) has(window uint32) bool {
	return d.maybe[uint16(window)>>6]&(1<<(window&63)) != 0 && d.known[window]
}

// take reports whether the window is full with this digit.
func (s *dumpScan) take(kind uint8) bool {
	if kind < aSpace {
		s.window, s.spaces = s.window<<4|uint32(kind), 0
		s.digits++
		return s.digits >= 2*shortest
	}
	if s.spaces++; kind == another || s.spaces > 2 {
		s.digits = 0
	}
	return false
}

// step takes text[i] and gives where the known bytes begin whose last digit it is, i+1 for none.
func (s *dumpScan) step(d *dumps, text string, i int) int {
	if !s.take(inDump[text[i]]) || !d.has(s.window) {
		return i + 1
	}
	from := i
	for left := 2*shortest - 1; left > 0; {
		if from--; text[from] != ' ' {
			left--
		}
	}
	if i+1-from > 2*shortest {
		s.dumped = i + 1
	}
	return from
}

// column gives where the text begins that xxd and hexdump -C show beside the digits, in a line that ends at end: end without one.
func (s *dumpScan) column(text string, end int) int {
	from := s.dumped
	s.dumped = 0
	if from == 0 {
		return end
	}
	for _, border := range []string{"  |", "  >", "  "} {
		if at := strings.Index(text[from:end], border); at >= 0 {
			return from + at + len(border)
		}
	}
	return end
}
