package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// printTable returns what a table writes to standard output and standard error.
func printTable(t rapid.TB, env Env, vars map[string]string, head []string, rows [][]string) (out, notes string) {
	t.Helper()
	var stdout, stderr strings.Builder
	env.Out, env.Err, env.Getenv = &stdout, &stderr, func(key string) string { return vars[key] }
	if err := (&App{Env: env}).Table(head, rows); err != nil {
		t.Fatal(err)
	}
	return stdout.String(), stderr.String()
}

var noColor = map[string]string{"NO_COLOR": "1"}

func TestTablesAdaptToTheTerminal(t *testing.T) {
	head := []string{"id", "node?", "took?", "message"}
	rows := [][]string{{"01JZ3V6C9E8M", "n1", "2s", "the container exited with code 3"}}
	for _, tt := range []struct {
		width      int
		want, note string
	}{
		{0, "ID            NODE  TOOK  MESSAGE\n01JZ3V6C9E8M  n1    2s    the container exited with code 3\n", ""},
		{46, "ID            NODE  TOOK  MESSAGE\n01JZ3V6C9E8M  n1    2s    the container exited\n                          with code 3\n", ""},
		{45, "ID            NODE  MESSAGE\n01JZ3V6C9E8M  n1    the container exited with\n                    code 3\n", "Hidden: TOOK. Widen the terminal or use\n--json.\n"},
		{30, "ID       01JZ3V6C9E8M\nNODE     n1\nTOOK     2s\nMESSAGE  the container exited\n         with code 3\n", ""},
	} {
		out, note := printTable(t, Env{Screen: true, Width: tt.width}, noColor, head, rows)
		if diff := cmp.Diff(tt.want+tt.note, out+note); diff != "" {
			t.Errorf("width %d (-want +got):\n%s", tt.width, diff)
		}
	}
}

func TestTablesAlignWideAndCombiningCharacters(t *testing.T) {
	rows := [][]string{{"交換", "1"}, {"cafe\u0301", "2"}, {"🇩🇪", "3"}, {"ディスク ディスク ディスク", "4"}}
	out, _ := printTable(t, Env{Screen: true, Width: 23}, noColor, []string{"reason", "n"}, rows)
	want := "REASON                N\n交換                  1\ncafe\u0301                  2\n🇩🇪                    3\nディスク ディスク     4\nディスク\n"
	if diff := cmp.Diff(want, out); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// Scripts get exactly what text/tabwriter prints. A terminal gets every word, unbroken, within its width.
func TestTableProperties(t *testing.T) {
	cell := rapid.Map(rapid.SliceOfN(rapid.StringOfN(rapid.RuneFrom([]rune("ab…")), 1, 40, -1), 0, 4), func(words []string) string { return strings.Join(words, " ") })
	rapid.Check(t, func(t *rapid.T) {
		head := []string{"A", "B", "C", "D", "E"}[:rapid.IntRange(1, 5).Draw(t, "columns")]
		rows := rapid.SliceOfN(rapid.SliceOfN(cell, len(head), len(head)), 0, 3).Draw(t, "rows")
		var want strings.Builder
		w := tabwriter.NewWriter(&want, 0, 8, 2, ' ', 0)
		for _, row := range append([][]string{head}, rows...) {
			fmt.Fprintln(w, strings.Join(row, "\t"))
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if piped, _ := printTable(t, Env{Width: 20}, nil, head, rows); piped != want.String() {
			t.Fatalf("piped output:\n%s\nwant:\n%s", piped, &want)
		}
		out, _ := printTable(t, Env{Screen: true}, noColor, head, rows)
		wantWidth(t, out, defaultWidth)
		words := func(text string) []string {
			return slices.Sorted(slices.Values(slices.DeleteFunc(strings.Fields(text), func(word string) bool { return slices.Contains(head, word) })))
		}
		if !slices.Equal(words(out), words(want.String())) {
			t.Fatalf("words were lost or broken:\n%s", out)
		}
	})
}

func wantWidth(t rapid.TB, text string, width int) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if n := utf8.RuneCountInString(line); n > width {
			t.Errorf("a line has %d columns, want at most %d:\n%s", n, width, text)
		}
	}
}
