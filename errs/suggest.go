package errs

import "strings"

// Nearest returns the known name that is closest to a misspelled name, for a "did you mean" hint. It ignores case. It allows
// one edit per three bytes of the known name, and always allows at least one edit. It returns "" if no name is that close.
func Nearest(name string, known []string) string {
	if len(name) > 64 {
		return ""
	}
	best, at := "", 0
	for _, k := range known {
		d := distance(strings.ToLower(name), strings.ToLower(k))
		if d <= max(1, len(k)/3) && (best == "" || d < at) {
			best, at = k, d
		}
	}
	return best
}

// distance returns the Levenshtein distance between a and b, in bytes.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}
