package projects

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/logs"
)

// A node's streams, spanning days, are read in pages of any size, serializing the cursor between pages. Each line
// arrives once and in the node's order, and the cursor stays small regardless of the number of streams.
func TestCursorsStaySmallAndLoseNothing(t *testing.T) {
	for seed := range testtier.Size[uint64](3, 30) {
		rng := rand.New(rand.NewPCG(seed, 7))
		all := linesOf(rng, 80)
		k := &logCursor{Project: "app", Since: fsm.Time(rng.IntN(2)) * all[0].At}
		var told []logs.NodeLine
		longest := 0
		for {
			since, after := k.after("n1")
			part := readAfter(all, since, after, 1+rng.IntN(50))
			if len(part) == 0 {
				break
			}
			for _, line := range part {
				k.pass(line, all[len(all)-1].At.Std())
				told = append(told, line)
			}
			longest = max(longest, len(k.String()))
			var err error
			if k, err = parseLogCursor("app", k.String()); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(told, all) {
			t.Fatalf("seed %d: %d lines told, %d written", seed, len(told), len(all))
		}
		if longest > 4000 {
			t.Errorf("seed %d: a cursor of %d bytes", seed, longest)
		}
	}
}

// linesOf generates consecutive streams, each overlapping the next few, with many lines that share a timestamp.
func linesOf(rng *rand.Rand, streams int) []logs.NodeLine {
	var all []logs.NodeLine
	for i := range streams {
		at := fsm.Time(1_700_000_000_000 + i*5*60_000)
		for j := range 1 + rng.IntN(40) {
			at += fsm.Time(rng.IntN(3) * rng.IntN(60_000))
			all = append(all, logs.NodeLine{Stream: fmt.Sprintf("s:%026d", i), Place: fmt.Sprint(j + 1),
				Node: "n1", At: at, Line: fmt.Sprint(i, j)})
		}
	}
	slices.SortStableFunc(all, func(a, b logs.NodeLine) int { return int(a.At - b.At) })
	return all
}

// readAfter returns lines as a node would.
func readAfter(all []logs.NodeLine, since fsm.Time, after map[string]string, limit int) []logs.NodeLine {
	var out []logs.NodeLine
	past := map[string]bool{}
	for _, line := range all {
		place, known := after[line.Stream]
		if (known && past[line.Stream] || !known && line.At >= since) && len(out) < limit {
			out = append(out, line)
		}
		past[line.Stream] = past[line.Stream] || place == line.Place
	}
	return out
}

// After a node's clock was an hour ahead, lines written once it is corrected are not skipped.
func TestClockThatWasAhead(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	k := &logCursor{Project: "app"}
	k.pass(logs.NodeLine{Stream: "a", Place: "1", Node: "n1", At: fsm.Time(now.UnixMilli()) + 3_600_000}, now)
	if since, after := k.after("n1"); since > fsm.Time(now.UnixMilli())-logMargin || after["a"] != "1" {
		t.Errorf("from %s, after %v", since.Std(), after)
	}
}

func TestInvalidCursors(t *testing.T) {
	good := (&logCursor{Project: "app"}).String()
	for _, text := range []string{"", "!", "x", good[:len(good)-3], (&logCursor{Project: "other"}).String(), (&logCursor{Project: "app", Nodes: map[string]*nodeCursor{"n": nil}}).String(),
		strings.Repeat("A", maxCursor+4)} {
		if _, err := parseLogCursor("app", text); err == nil {
			t.Errorf("%.40q passes", text)
		}
	}
	if _, err := parseLogCursor("app", good); err != nil {
		t.Error(err)
	}
}
