package engine

import "strings"

// MaxLineBytes is the length at which a line of container or build output is split.
const MaxLineBytes = 64 << 10

// SplitPoint returns where to split an overlong line. It prefers a word boundary, because each part is masked separately
// and half a secret would not be recognized.
func SplitPoint(line string) int {
	from := len(line) / 2
	if at := strings.LastIndexAny(line[from:], " \t\",;&"); at >= 0 {
		return from + at + 1
	}
	return len(line)
}
