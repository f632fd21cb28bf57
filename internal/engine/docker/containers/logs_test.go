package containers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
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

func TestPiecesOfALineAreJoined(t *testing.T) {
	t.Parallel()
	var got []string
	s := &logStream{to: &logLines{fn: func(_ time.Time, _ bool, line string) error {
		got = append(got, line)
		return nil
	}}}
	for _, piece := range []string{"2026-01-02T03:04:05.123456789Z one ", "2026-01-02T03:04:06Z and two\n", "2026-01-02T03:04:07Z \n", "2026-01-02T03:04:08Z no end"} {
		if n, err := s.Write([]byte(piece)); n != len(piece) || err != nil {
			t.Fatal(n, err)
		}
	}
	if err := s.flush(); err != nil || !slices.Equal(got, []string{"one and two", "", "no end"}) {
		t.Errorf("lines are %q, %v", got, err)
	}
	if _, err := s.Write([]byte("no time\n")); errs.CodeOf(err) != errs.DockerError {
		t.Errorf("no time: %v", err)
	}
}

func TestOnlyTheLastLinesAreKept(t *testing.T) {
	var l lastLines
	for i := range engine.MaxSavedLines + 5 {
		_ = l.add(time.Time{}, false, fmt.Sprint(i)) // never fails
	}
	if len(l.lines) != engine.MaxSavedLines || l.lines[0].Text != "5" {
		t.Errorf("%d lines, the first one %+v", len(l.lines), l.lines[0])
	}
	for range 20 {
		_ = l.add(time.Time{}, false, strings.Repeat("x", engine.MaxLineBytes))
	}
	if len(l.lines) != engine.MaxSavedBytes/engine.MaxLineBytes || l.bytes > engine.MaxSavedBytes {
		t.Errorf("%d lines with %d bytes", len(l.lines), l.bytes)
	}
}

func TestTruncatedOutputHasNoPartOfASecret(t *testing.T) {
	for _, separator := range []string{"\n", " ", `","`} {
		rest := strings.Repeat("x", maxOutput-10)
		if got := TruncateOutput("PASSWORD=tr0ub4dor-and-3" + separator + rest); strings.Contains(got, "and-3") || !strings.HasSuffix(got, rest) {
			t.Errorf("with the separator %q, the output starts with %.30q", separator, got)
		}
	}
}
