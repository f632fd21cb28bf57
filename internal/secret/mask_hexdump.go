package secret

import "strings"

// dumps finds values in hex dumps. It indexes every four-byte window of each value, so a match does not depend on how
// the digits are grouped or wrapped, or where in a line the value starts.
type dumps struct {
	known     map[uint32]bool
	prefilter [1 << 10]uint64 // bitmap of the windows' low 16 bits, which avoids most map lookups
}

func newDumps(values []string) *dumps {
	d := &dumps{known: map[uint32]bool{}}
	for _, value := range values {
		var window uint32
		for i := range len(value) {
			window = window<<8 | uint32(value[i])
			if i+1 >= minSecretLength && strings.TrimSpace(value[i+1-minSecretLength:i+1]) != "" {
				d.addWindow(window)
				d.addWindow(window&0xff00ff<<8 | window>>8&0xff00ff) // hexdump and od -x print little-endian 16-bit words
			}
		}
	}
	return d
}

func (d *dumps) addWindow(window uint32) {
	d.known[window] = true
	d.prefilter[uint16(window)>>6] |= 1 << (window & 63)
}

// dumpScan scans text for hex digits that encode part of a secret value.
type dumpScan struct {
	window uint32 // the last eight digits
	digits int    // consecutive digits, separated by at most two spaces
	spaces int    // spaces since the last digit
	dumped int    // end of this line's last match that had spaces between its digits, as in a hex dump; 0 if none
}

// Classes of the bytes that are not hex digits.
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

// in reports whether text may contain part of a secret value in hex; the spans method then locates the matches. This
// check skips most ordinary text, which has a non-hex character every few bytes.
func (d *dumps) in(text string) bool {
	for from := 0; from+2*minSecretLength <= len(text); {
		last := from + 2*minSecretLength - 1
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

// spans returns the parts of text to mask: hex digits that encode a secret value, and the ASCII column next to them in
// a hex dump.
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
	return d.prefilter[uint16(window)>>6]&(1<<(window&63)) != 0 && d.known[window]
}

// take consumes one byte and reports whether it is a digit that completes a window.
func (s *dumpScan) take(kind uint8) bool {
	if kind < aSpace {
		s.window, s.spaces = s.window<<4|uint32(kind), 0
		s.digits++
		return s.digits >= 2*minSecretLength
	}
	if s.spaces++; kind == another || s.spaces > 2 {
		s.digits = 0
	}
	return false
}

// step consumes text[i] and returns the start of the match that ends there, or i+1 if there is none.
func (s *dumpScan) step(d *dumps, text string, i int) int {
	if !s.take(inDump[text[i]]) || !d.has(s.window) {
		return i + 1
	}
	from := i
	for left := 2*minSecretLength - 1; left > 0; {
		if from--; text[from] != ' ' {
			left--
		}
	}
	if i+1-from > 2*minSecretLength {
		s.dumped = i + 1
	}
	return from
}

// column returns the start of the ASCII column that xxd and hexdump -C print, in the line that ends at end. It returns
// end if there is no column to mask.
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
