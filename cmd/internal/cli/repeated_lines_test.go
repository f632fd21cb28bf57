package cli

import (
	"strings"
	"testing"
)

func TestCollapse(t *testing.T) {
	for lines, want := range map[string]string{
		"a|b|c":       "a|b|c",
		"a|a|a|a|b":   "a (repeated 4 times)|b",
		"x|a|b|a|b|a": "x|a|b|(previous 2 lines repeated 2 times)|a",
		"a|a|b|a|a|b": "a|a|b|(previous 3 lines repeated 2 times)",
		"a|||b":       "a|||b",
	} {
		if got := strings.Join(Collapse(strings.Split(lines, "|")), "|"); got != want {
			t.Errorf("%s: got %s, want %s", lines, got, want)
		}
	}
}

func TestCollapsedTailKeepsBlocksComplete(t *testing.T) {
	for n, want := range map[int]string{1: "z", 2: "a|b|(previous 2 lines repeated 2 times)|z", 5: "y|a|b|(previous 2 lines repeated 2 times)|z"} {
		if got := strings.Join(CollapsedTail(strings.Fields("x y a b a b z"), n), "|"); got != want {
			t.Errorf("last %d lines: got %s, want %s", n, got, want)
		}
	}
}
