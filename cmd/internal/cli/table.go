package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/clipperhouse/displaywidth"
)

const (
	// defaultWidth is the width of a terminal that does not report its size.
	defaultWidth = 80
	// columnGap is the number of spaces between two columns.
	columnGap = 2
	// minWrapWidth is the width below which a column is not wrapped, to keep it readable.
	minWrapWidth = 20
	// optional is the suffix that marks a column's name if the column may be hidden on a narrow terminal.
	optional = "?"
)

// Table writes aligned columns to standard output. head is nil for rows of name and value.
//
// A table that is wider than the terminal is made to fit: long text is wrapped, then optional columns are hidden from right
// to left, and as a last resort each row is printed as a list. Words are never broken, so that IDs and URLs can be copied.
// Output that is not a terminal always has one line per row, with all columns.
func (a *App) Table(head []string, rows [][]string) error {
	t := newTable(head, rows)
	t.color = a.OutColor()
	text, hidden := t.format(t.widths()), []string(nil)
	if a.Screen {
		text, hidden = t.fit(cmp.Or(a.Width, defaultWidth))
	}
	if _, err := io.WriteString(a.Out, text); err != nil {
		return fmt.Errorf("failed to write output: %w", err)
	}
	if len(hidden) > 0 {
		a.Say("%s", strings.Join(WrapWords("Hidden: "+strings.Join(hidden, ", ")+". Widen the terminal or use --json.", cmp.Or(a.Width, defaultWidth)), "\n"))
	}
	return nil
}

type table struct {
	head     []string // nil if the table has no header
	optional []bool   // whether each column may be hidden
	rows     [][]string
	color    Colorizer
}

func newTable(head []string, rows [][]string) table {
	t := table{rows: make([][]string, len(rows))}
	for _, name := range head {
		name, isOptional := strings.CutSuffix(name, optional)
		t.head, t.optional = append(t.head, strings.ToUpper(name)), append(t.optional, isOptional)
	}
	for i, row := range rows {
		for _, cell := range row {
			t.rows[i] = append(t.rows[i], Visible(strings.ReplaceAll(cell, "\n", " ")))
		}
	}
	return t
}

// fit formats the table for a terminal, and returns the names of the columns that it hid.
func (t table) fit(width int) (text string, hidden []string) {
	for shown := t; ; {
		widths, fits := shown.wrappedWidths(width)
		if fits || t.head == nil || len(t.rows) == 0 {
			return shown.format(widths), hidden
		}
		last := len(shown.head) - 1
		for last >= 0 && !shown.optional[last] {
			last--
		}
		if last < 0 {
			return t.formatAsLists(width), nil
		}
		hidden, shown = slices.Insert(hidden, 0, shown.head[last]), shown.without(last)
	}
}

// without returns a copy of t without a column.
func (t table) without(column int) table {
	t.head, t.optional, t.rows = deleteAt(t.head, column), deleteAt(t.optional, column), slices.Clone(t.rows)
	for i, row := range t.rows {
		t.rows[i] = deleteAt(row, column)
	}
	return t
}

func deleteAt[T any](s []T, i int) []T { return slices.Concat(s[:i], s[i+1:]) }

// widths returns the width of each column without wrapping.
func (t table) widths() []int { return t.measure(displaywidth.String) }

// measure returns the largest size of a cell in each column, and at least the length of the column's name.
func (t table) measure(size func(cell string) int) []int {
	var widths []int
	for _, name := range t.head {
		widths = append(widths, len(name))
	}
	for _, row := range t.rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], size(cell))
		}
	}
	return widths
}

// wrappedWidths narrows the widest columns until the table fits, and reports whether it does. In a table of names and
// values, a word that is too long does not widen its column; only the line with that word overflows.
func (t table) wrappedWidths(width int) (widths []int, fits bool) {
	widths = t.widths()
	least := t.measure(func(cell string) int {
		n := minWrapWidth
		for word := range strings.FieldsSeq(cell) {
			n = max(n, displaywidth.String(word))
		}
		return n
	})
	if t.head == nil && len(least) == 2 {
		least = []int{widths[0], minWrapWidth}
	}
	excess := columnGap*(len(widths)-1) - width
	for _, w := range widths {
		excess += w
	}
	for ; excess > 0; excess-- {
		widest := -1
		for i, w := range widths {
			if w > least[i] && (widest < 0 || w > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return widths, false
		}
		widths[widest]--
	}
	return widths, true
}

func (t table) format(widths []int) string {
	var out strings.Builder
	if t.head != nil {
		t.writeRow(&out, t.head, widths, func(int) Style { return bold })
	}
	for _, row := range t.rows {
		t.writeRow(&out, row, widths, func(column int) Style {
			if t.head != nil {
				return statusStyle(t.head[column], row[column])
			}
			return statusStyle(row[0], row[column])
		})
	}
	return out.String()
}

// writeRow writes a row, and wraps the cells that are wider than their column.
func (t table) writeRow(out *strings.Builder, row []string, widths []int, styleOf func(column int) Style) {
	cells, height := make([][]string, len(row)), 1
	for i, cell := range row {
		if cells[i] = []string{cell}; displaywidth.String(cell) > widths[i] {
			cells[i] = WrapWords(cell, widths[i])
		}
		height = max(height, len(cells[i]))
	}
	for line := range height {
		padding := 0
		for i, cell := range cells {
			if line < len(cell) {
				out.WriteString(strings.Repeat(" ", max(padding, 0)) + t.color.Paint(styleOf(i), cell[line]))
				padding = -displaywidth.String(cell[line])
			}
			padding += widths[i] + columnGap
		}
		out.WriteByte('\n')
	}
}

// formatAsLists formats each row as a table of names and values.
func (t table) formatAsLists(width int) string {
	lists := make([]string, len(t.rows))
	for i, row := range t.rows {
		list := table{color: t.color}
		for column, cell := range row {
			list.rows = append(list.rows, []string{t.head[column], cell})
		}
		lists[i], _ = list.fit(width)
	}
	return strings.Join(lists, "\n")
}

// WrapWords breaks text into lines of at most width terminal columns. A longer word gets its own line.
func WrapWords(text string, width int) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(text) {
		switch last := &lines[len(lines)-1]; {
		case *last == "":
			*last = word
		case displaywidth.String(*last+word)+1 <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}
