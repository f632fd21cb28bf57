package mirror

import (
	"bytes"
	"encoding/hex"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"kontiki/fsm"
)

// rows is a reader that generates rows in COPY text format on demand.
type rows struct {
	next func(*line) bool // appends the next row; false when there are no more
	line line
	at   int // bytes of line read so far
}

// batch is the number of bytes of rows generated at a time.
const batch = 64 << 10

func (r *rows) Read(p []byte) (int, error) {
	if r.at == len(r.line.b) {
		r.line.b, r.at = r.line.b[:0], 0
		for len(r.line.b) < batch && r.next(&r.line) {
			r.line.end()
		}
		if len(r.line.b) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(p, r.line.b[r.at:])
	r.at += n
	return n, nil
}

// line appends the columns of a row in the text form of COPY.
type line struct {
	b     []byte
	inner bool // the current row already has a column
	n     int  // rows so far
}

func (l *line) column() {
	if l.inner {
		l.b = append(l.b, '\t')
	}
	l.inner = true
}

func (l *line) end() {
	l.b = append(l.b, '\n')
	l.inner = false
	l.n++
}

func (l *line) null() {
	l.column()
	l.b = append(l.b, `\N`...)
}

func (l *line) number(n int64) {
	l.column()
	l.b = strconv.AppendInt(l.b, n, 10)
}

func (l *line) index(n uint64) { l.number(int64(n)) }

func (l *line) boolean(b bool) {
	l.column()
	if b {
		l.b = append(l.b, 't')
	} else {
		l.b = append(l.b, 'f')
	}
}

func (l *line) text(s string) {
	l.column()
	l.escape(storable(s))
}

// textOrNull appends text, or NULL if s is empty.
func (l *line) textOrNull(s string) {
	if s == "" {
		l.null()
	} else {
		l.text(s)
	}
}

func (l *line) escape(s string) {
	for i := range len(s) {
		switch c := s[i]; c {
		case '\\':
			l.b = append(l.b, `\\`...)
		case '\t':
			l.b = append(l.b, `\t`...)
		case '\n':
			l.b = append(l.b, `\n`...)
		case '\r':
			l.b = append(l.b, `\r`...)
		default:
			l.b = append(l.b, c)
		}
	}
}

// texts appends a text array.
func (l *line) texts(set []string) {
	l.column()
	var array strings.Builder
	array.WriteByte('{')
	for i, s := range set {
		if i > 0 {
			array.WriteByte(',')
		}
		array.WriteByte('"')
		array.WriteString(arrayEscapes.Replace(storable(s)))
		array.WriteByte('"')
	}
	array.WriteByte('}')
	l.escape(array.String())
}

var arrayEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// json appends a JSON document. PostgreSQL cannot store NUL, so it is replaced with U+FFFD.
func (l *line) json(document []byte) {
	l.column()
	for {
		i := bytes.IndexByte(document, '\\')
		if i < 0 || i+1 == len(document) {
			l.escape(string(document))
			return
		}
		escape := document[i:min(i+6, len(document))]
		if string(escape) != `\u0000` {
			escape = document[i : i+2]
		}
		l.escape(string(document[:i]))
		document = document[i+len(escape):]
		if len(escape) == 6 {
			escape = []byte(`\ufffd`)
		}
		l.escape(string(escape))
	}
}

func (l *line) bytes(b []byte) {
	l.column()
	l.b = append(l.b, `\\x`...)
	l.b = hex.AppendEncode(l.b, b)
}

func (l *line) time(t fsm.Time) {
	if t == 0 {
		l.null()
		return
	}
	l.column()
	l.b = bounded(t).Std().AppendFormat(l.b, "2006-01-02 15:04:05.000Z07:00")
}

var (
	earliest = fsm.Time(time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	latest   = fsm.Time(time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).UnixMilli())
)

// bounded clamps t to the years 1 to 9999. Times come from the proposing node's clock, which may be wrong.
func bounded(t fsm.Time) fsm.Time { return min(max(t, earliest), latest) }

// storable returns s as valid UTF-8 without NUL, as PostgreSQL requires.
func storable(s string) string {
	if utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 {
		return s
	}
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}
