package docker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine"
)

// The parts of a long line are masked separately, so a secret must not be split across two parts.
func TestLongLogLineSplitsBetweenWords(t *testing.T) {
	t.Parallel()
	begin, end := strings.Repeat("x", engine.MaxLineBytes-5)+" hunt", "er22 and more"
	want := []string{strings.Repeat("x", engine.MaxLineBytes-5) + " ", "hunter22 and more"}
	var got []string
	s := &logStream{to: &logLines{fn: func(_ time.Time, _ bool, line string) error { got = append(got, line); return nil }}}
	for _, piece := range []string{begin, end + "\n"} {
		if _, err := s.Write([]byte("2026-01-02T03:04:05Z " + piece)); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("a container's line is broken before %q", got[len(got)-1])
	}
}
