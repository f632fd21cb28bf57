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
	longLine = 600  // characters, from which on the rest of a line has to be opened
	mostRest = 8000 // characters of that: a page has hundreds of lines, and one may have 64 KiB
	around   = 100  // characters before what was found far behind in a line
)

// logRow is a line of a log, ready to be shown.
type logRow struct {
	At     fsm.Time
	Node   string
	From   string // version and step that wrote it
	Later  bool   // Parts begin later in the line, where it has what was searched for
	Parts  []textPart
	Rest   []textPart // what has to be opened
	More   int64      // bytes that Parts do not have
	Left   int64      // of those, which Rest does not have either
	Wrong  bool       // Kontiki itself knows that something went wrong; what programs write to stderr may be anything
	Binary int        // bytes of what is no text, shown in place of it
}

// textPart is a part of a line; what was searched for is marked.
type textPart struct {
	Text   string
	Marked bool
}

// escapes are a terminal's colours and movements.
var escapes = regexp.MustCompile("\x1b(\\[[0-9;?]*[ -/]*[@-~]|\\][^\a\x1b]*(\a|\x1b\\\\)?|[@-Z\\\\-_])")

// readable gives a line without what only a terminal understands, and whether it is text at all.
func readable(line string) (string, bool) {
	line = escapes.ReplaceAllString(line, "")
	if i := strings.LastIndexByte(strings.TrimRight(line, "\r"), '\r'); i >= 0 {
		line = line[i+1:] // a terminal shows what was written last
	}
	odd := 0
	line = strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return r
		case r == '\r':
			return -1
		case r == utf8.RuneError || unicode.IsControl(r):
			odd++
			return utf8.RuneError
		}
		return r
	}, line)
	return line, odd*8 <= utf8.RuneCountInString(line)
}

// logRows makes rows of lines. numbers are those of the versions, by ID; without them a row does not say which version it is of.
func logRows(lines []api.LogLine, numbers map[string]uint64, search string) []logRow {
	rows := make([]logRow, len(lines))
	for i, l := range lines {
		rows[i] = logRow{At: l.At, Node: l.Node, From: writer(l, numbers)}
		text, isText := readable(l.Line)
		if level, rest, leveled := strings.Cut(text, " "); leveled && l.Stream == "" && (level == "info" || level == "warn" || level == "error") {
			text, rows[i].Wrong = rest, level == "error"
		}
		if !isText {
			rows[i].Binary = len(l.Line)
			continue
		}
		rows[i].fit(text, search)
	}
	return rows
}

// fit shows as much of a line as a page has room for, in any case what was searched for.
func (r *logRow) fit(text, search string) {
	from, end := 0, cutAt(text, longLine)
	if found := finder(search).FindStringIndex(text); search != "" && found != nil && found[1] > end {
		from = found[0]
		for range around {
			_, n := utf8.DecodeLastRuneInString(text[:from])
			from -= n
		}
		end = from + cutAt(text[from:], longLine)
		r.Later = from > 0
	}
	last := end + cutAt(text[end:], mostRest)
	r.Parts, r.More, r.Left = marked(text[from:end], search), int64(len(text)-(end-from)), int64(len(text)-(last-from))
	if last > end {
		r.Rest = marked(text[end:last], search)
	}
}

// finder finds a text in whatever case.
func finder(search string) *regexp.Regexp {
	return regexp.MustCompile("(?i)" + regexp.QuoteMeta(search))
}

// writer names who wrote a line: the version and, of a step, its phase with the attempt when it was not the first.
func writer(l api.LogLine, numbers map[string]uint64) string {
	from := ""
	if n := numbers[l.Deployment]; n != 0 {
		from = "#" + itoa(n)
	}
	if l.Phase != "" {
		from += " " + strings.ReplaceAll(string(l.Phase), "_", " ")
	}
	if l.Attempt > 1 {
		from += ", attempt " + strconv.Itoa(l.Attempt)
	}
	return strings.TrimSpace(from)
}

// cutAt gives the index in text behind so many characters.
func cutAt(text string, characters int) int {
	for i := range text {
		if characters--; characters < 0 {
			return i
		}
	}
	return len(text)
}

// marked parts a text where it has what was searched for, in whatever case.
func marked(text, search string) []textPart {
	if search == "" {
		return []textPart{{Text: text}}
	}
	var parts []textPart
	at := 0
	for _, found := range finder(search).FindAllStringIndex(text, -1) {
		parts = append(parts, textPart{Text: text[at:found[0]]}, textPart{Text: text[found[0]:found[1]], Marked: true})
		at = found[1]
	}
	return append(parts, textPart{Text: text[at:]})
}

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }
