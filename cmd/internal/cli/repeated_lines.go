package cli

import (
	"fmt"
	"slices"
)

// maxCycle is the maximum length, in lines, of a repeated block that collapse detects.
const maxCycle = 10

// Collapse replaces consecutive repetitions of a line, or of a block of lines such as a crash loop prints, with one
// copy and a count.
func Collapse(lines []string) []string { return CollapsedTail(lines, len(lines)) }

// CollapsedTail returns the last n lines of collapse(lines). It returns more if the result would otherwise start in the
// middle of a repeated block.
func CollapsedTail(lines []string, n int) []string {
	var out []string
	var starts []int // start index of each block in out
	for len(lines) > 0 {
		length, times := cycle(lines)
		starts, out = append(starts, len(out)), append(out, lines[:length]...)
		switch {
		case times > 1 && length == 1:
			out[len(out)-1] += fmt.Sprintf(" (repeated %d times)", times)
		case times > 1:
			out = append(out, fmt.Sprintf("(previous %d lines repeated %d times)", length, times))
		}
		lines = lines[length*times:]
	}
	for _, start := range slices.Backward(starts) {
		if len(out)-start >= n {
			return out[start:]
		}
	}
	return out
}

// cycle finds the block of lines that repeats at the start of lines and covers the most lines. It returns the block's
// length and how often it occurs, or 1 and 1 if no block repeats.
func cycle(lines []string) (length, times int) {
	length, times = 1, 1
	for n := 1; n <= maxCycle && 2*n <= len(lines) && lines[0] != ""; n++ {
		k := 1
		for (k+1)*n <= len(lines) && slices.Equal(lines[:n], lines[k*n:(k+1)*n]) {
			k++
		}
		if k > 1 && n*k > length*times {
			length, times = n, k
		}
	}
	return length, times
}
