package dashboard

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"kontiki/api"
	"kontiki/fsm"
)

const (
	longLine     = 600  // characters shown before the rest of a line is collapsed
	maxRemainder = 8000 // maximum characters in the collapsed part; keeps pages with hundreds of 64 KiB lines small
	matchContext = 100  // characters of context before a match deep in a line
)

// logRow is a line of a log, ready to be shown.
type logRow struct {
	At            fsm.Time
	Node          string
	From          string // deployment and step that wrote the line
	StartsMidLine bool   // Parts starts mid-line, near the search match
	Parts         []textPart
	Rest          []textPart // the collapsed remainder
	More          int64      // bytes not in Parts
	Left          int64      // bytes in neither Parts nor Rest
	IsError       bool       // an error logged by Kontiki; a program's stderr does not count
	Binary        int        // length of a binary line, shown instead of its content
}

// textPart is a part of a line. Search matches are marked.
type textPart struct {
	Text   string
	Marked bool
}

// escapes matches terminal escape sequences.
var escapes = regexp.MustCompile("\x1b(\\[[0-9;?]*[ -/]*[@-~]|\\][^\a\x1b]*(\a|\x1b\\\\)?|[@-Z\\\\-_])")

// sanitize strips terminal control sequences from a line and reports whether it is text.
func sanitize(line string) (string, bool) {
	line = escapes.ReplaceAllString(line, "")
	if i := strings.LastIndexByte(strings.TrimRight(line, "\r"), '\r'); i >= 0 {
		line = line[i+1:] // like a terminal, show only the text that was written last
	}
	invalid := 0
	line = strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return r
		case r == '\r':
			return -1
		case r == utf8.RuneError || unicode.IsControl(r):
			invalid++
			return utf8.RuneError
		}
		return r
	}, line)
	return line, invalid*8 <= utf8.RuneCountInString(line)
}

// logRows converts log lines to rows. numbers maps deployment IDs to numbers; if it is nil, rows do not name their
// deployment.
func logRows(lines []api.LogLine, numbers map[string]uint64, search string) []logRow {
	rows := make([]logRow, len(lines))
	for i, l := range lines {
		rows[i] = logRow{At: l.At, Node: l.Node, From: lineSource(l, numbers)}
		text, isText := sanitize(l.Line)
		if level, rest, leveled := strings.Cut(text, " "); leveled && (l.Stream == "" || l.Stream == api.StreamBuild) && (level == "info" || level == "warn" || level == "error") {
			text, rows[i].IsError = rest, level == "error"
		}
		if !isText {
			rows[i].Binary = len(l.Line)
			continue
		}
		rows[i].fit(text, search)
	}
	return rows
}

// fit truncates a line for display, keeping the search match visible.
func (r *logRow) fit(text, search string) {
	from, end := 0, cutAt(text, longLine)
	if found := searchPattern(search).FindStringIndex(text); search != "" && found != nil && found[1] > end {
		from = found[0]
		for range matchContext {
			_, n := utf8.DecodeLastRuneInString(text[:from])
			from -= n
		}
		end = from + cutAt(text[from:], longLine)
		r.StartsMidLine = from > 0
	}
	last := end + cutAt(text[end:], maxRemainder)
	r.Parts, r.More, r.Left = highlight(text[from:end], search), int64(len(text)-(end-from)), int64(len(text)-(last-from))
	if last > end {
		r.Rest = highlight(text[end:last], search)
	}
}

// searchPattern returns a case-insensitive pattern for a literal text.
func searchPattern(search string) *regexp.Regexp {
	return regexp.MustCompile("(?i)" + regexp.QuoteMeta(search))
}

// lineSource names the source of a line: the deployment, the service and, for a step, its phase and any retry attempt.
func lineSource(l api.LogLine, numbers map[string]uint64) string {
	from := ""
	if n := numbers[l.Deployment]; n != 0 {
		from = "#" + itoa(n)
	}
	if l.Service != "" {
		from += " " + l.Service
	}
	if l.Phase != "" {
		from += " " + words(l.Phase)
	}
	if l.Attempt > 1 {
		from += ", attempt " + strconv.Itoa(l.Attempt)
	}
	return strings.TrimSpace(from)
}

// cutAt returns the byte index after the given number of characters.
func cutAt(text string, characters int) int {
	for i := range text {
		if characters--; characters < 0 {
			return i
		}
	}
	return len(text)
}

// highlight splits text at case-insensitive matches of search.
func highlight(text, search string) []textPart {
	if search == "" {
		return []textPart{{Text: text}}
	}
	var parts []textPart
	at := 0
	for _, found := range searchPattern(search).FindAllStringIndex(text, -1) {
		parts = append(parts, textPart{Text: text[at:found[0]]}, textPart{Text: text[found[0]:found[1]], Marked: true})
		at = found[1]
	}
	return append(parts, textPart{Text: text[at:]})
}

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }
