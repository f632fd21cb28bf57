package dump

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"regexp"
	"strings"

	"kontiki/errs"
)

const (
	bufferSize = 64 << 10
	// maxStatement is the size of the largest statement that can be rewritten. Larger ones hold data, and are copied as they are read.
	maxStatement = 1 << 20
)

// sqlCopier copies an SQL script statement by statement, so that statements can be rewritten and data cannot be mistaken for
// them. It keeps line numbers, which the database's errors refer to.
type sqlCopier struct {
	in        *bufio.Reader
	out       *bufio.Writer
	mariadb   bool   // the dialect; otherwise PostgreSQL's
	delimiter string // ends a statement
	escapes   bool   // a backslash escapes the next character in ordinary strings
	// trailer is the comment that ends a complete dump, or "" if none is required.
	trailer string

	held     []byte  // the current statement, comment or command
	spilled  bool    // the start of held has already been written
	firstEnd int     // the position in held after the first semicolon that is not the delimiter, or 0
	last     [2]byte // the bytes that were taken last
	err      error   // the first one of in or out
}

// dialect rewrites the parts of a script. An empty result omits the part.
type dialect interface {
	statement(text string) (string, error)
	// command receives a line for the client program.
	command(line string) (string, error)
	// comment receives a comment between statements.
	comment(text []byte) error
}

var (
	delimiterCommand = regexp.MustCompile(`^(?i)DELIMITER[ \t]`)
	dollarQuote      = regexp.MustCompile(`^\$([A-Za-z_[:^ascii:]][\w[:^ascii:]]*)?\$`)
	copyData         = regexp.MustCompile(`^(?is)COPY\s.*\sFROM\s+stdin\b`)
)

func errTruncated(how string) error {
	return errs.New(errs.InvalidArchive, "the dump ends %s", how).WithHint(truncatedHint)
}

// copy copies the whole script. It returns an error if the script is incomplete.
func (c *sqlCopier) copy(d dialect) error {
	for pending := c.trailer != ""; ; {
		var err error
		switch next := c.peek(10); {
		case c.err != nil:
			return c.err
		case len(next) == 0 && pending:
			return errTruncated("without its last line, \"" + c.trailer + "\"")
		case len(next) == 0:
			return nil
		case isSpace(next[0]):
			c.take(1)
		case c.atComment():
			if err = c.comment(); err == nil {
				err = d.comment(c.held)
			}
			if pending = pending && !bytes.HasPrefix(c.held, []byte(c.trailer)); c.mariadb && bytes.HasPrefix(c.held, []byte("/*")) && bytes.Contains(c.held, []byte(`!999999\-`)) {
				c.held = nil // enables the sandbox mode, which older clients reject
			}
		case c.mariadb && delimiterCommand.Match(next) || !c.mariadb && next[0] == '\\':
			c.line()
			err = c.rewrite(d.command)
		default:
			pending = c.trailer != ""
			if err = c.statement(); err == nil && !c.mariadb && !c.spilled && copyData.Match(c.held) {
				err = c.rows()
			} else if err == nil {
				err = c.rewrite(d.statement)
			}
		}
		if err != nil {
			return cmp.Or(c.err, err)
		}
		c.flush()
		c.spilled = false
	}
}

func (c *sqlCopier) rewrite(f func(string) (string, error)) error {
	if c.spilled {
		return nil
	}
	old := string(c.held)
	text, err := f(old)
	if text == "" && err == nil && c.firstEnd > 0 && strings.Trim(strings.TrimSuffix(old[c.firstEnd:], c.delimiter), "; \t\r\n") != "" {
		return errs.New(errs.InvalidArchive, "a statement that an import omits, such as GRANT or LOCK TABLES, shares its delimiter with others").
			WithHint("remove that statement, or end it with %s", errs.Clip(c.delimiter))
	}
	c.held = append(c.held[:0], cmp.Or(text, lineBreaks(old))...)
	return err
}

// lineBreaks returns only the line breaks of a text.
func lineBreaks(text string) string { return strings.Repeat("\n", strings.Count(text, "\n")) }

// statement takes everything up to and including the delimiter.
func (c *sqlCopier) statement() error {
	c.firstEnd = 0
	for special := "'\"`$\\-/#;" + c.delimiter[:1]; ; {
		b, complete := c.until(special)
		switch {
		case !complete:
		case c.at(c.delimiter):
			c.take(len(c.delimiter))
			return nil
		case b == ';':
			c.take(1)
			c.firstEnd = cmp.Or(c.firstEnd, len(c.held))
		case b == '\'':
			complete = c.quoted(b, c.escapes || !c.mariadb && c.last[1]|0x20 == 'e' && !isWord(c.last[0]))
		case b == '"' || b == '`' && c.mariadb:
			complete = c.quoted(b, c.escapes && c.mariadb && b == '"')
		case c.atComment():
			complete = c.comment() == nil
		case b == '$' && !c.mariadb && !isWord(c.last[1]) && dollarQuote.Match(c.peek(128)):
			tag := string(dollarQuote.Find(c.peek(128)))
			c.take(len(tag))
			complete = c.through(tag)
		case b == '\\' && !c.mariadb:
			return errs.New(errs.InvalidArchive, "a statement contains a psql command").WithHint("remove it from the file")
		default:
			c.take(1)
		}
		if !complete {
			return errTruncated("in the middle of a statement")
		}
	}
}

// rows takes the data that follows a COPY statement.
func (c *sqlCopier) rows() error {
	for c.line() {
		if c.at("\\.\n") || c.at("\\.\r\n") || string(c.peek(3)) == "\\." {
			c.line()
			return nil
		}
	}
	return errTruncated("in the middle of a table's rows")
}

func (c *sqlCopier) quoted(quote byte, escapes bool) bool {
	c.take(1)
	for special := string([]byte{quote, '\\'}); ; {
		switch b, ok := c.until(special); {
		case !ok:
			return false
		case b == '\\' && !escapes:
			c.take(1)
		case b == '\\' || c.at(special[:1]+special[:1]):
			c.take(2)
		default:
			c.take(1)
			return true
		}
	}
}

func (c *sqlCopier) atComment() bool {
	if !c.mariadb {
		return c.at("--") || c.at("/*")
	}
	if c.at("/*!") || c.at("/*M!") { // code for servers of at least some version
		return c.at("/*!999999") || c.at("/*M!999999")
	}
	next := c.peek(3)
	return string(next) == "--" || len(next) == 3 && isSpace(next[2]) && c.at("--") || c.at("#") || c.at("/*")
}

func (c *sqlCopier) comment() error {
	if !c.at("/*") {
		c.line()
		return nil
	}
	c.take(2)
	for depth := 1; depth > 0; {
		switch _, ok := c.until("/*"); {
		case !ok:
			return errTruncated("in the middle of a comment")
		case c.at("*/"):
			depth--
			c.take(2)
		case c.at("/*") && !c.mariadb:
			depth++
			c.take(2)
		default:
			c.take(1)
		}
	}
	return nil
}

func (c *sqlCopier) line() bool { return c.through("\n") }

// through takes everything up to and including end, and reports whether it was found.
func (c *sqlCopier) through(end string) bool {
	for {
		if _, ok := c.until(end[:1]); !ok {
			return false
		}
		if c.at(end) {
			c.take(len(end))
			return true
		}
		c.take(1)
	}
}

// until takes everything before the next of some ASCII characters, and returns that character.
func (c *sqlCopier) until(chars string) (byte, bool) {
	for len(c.peek(1)) > 0 {
		buffered := c.peek(c.in.Buffered())
		if i := bytes.IndexAny(buffered, chars); i >= 0 {
			found := buffered[i]
			c.take(i)
			return found, true
		}
		c.take(len(buffered))
	}
	return 0, false
}

func (c *sqlCopier) at(text string) bool { return string(c.peek(len(text))) == text }

// peek returns the next n bytes, or fewer at the end of the script or after an error.
func (c *sqlCopier) peek(n int) []byte {
	if c.err != nil {
		return nil
	}
	b, err := c.in.Peek(n)
	if err != io.EOF {
		c.err = err
	}
	return b
}

// take moves up to n bytes from the input to held.
func (c *sqlCopier) take(n int) {
	b := c.peek(n)
	c.held = append(c.held, b...)
	for _, x := range b[max(0, len(b)-2):] {
		c.last = [2]byte{c.last[1], x}
	}
	_, _ = c.in.Discard(len(b)) // they are buffered
	if len(c.held) > maxStatement {
		c.flush()
		c.spilled = true
	}
}

func (c *sqlCopier) flush() {
	_, err := c.out.Write(c.held)
	c.held, c.err = c.held[:0], cmp.Or(c.err, err)
}

func isSpace(b byte) bool { return b == ' ' || b >= '\t' && b <= '\r' }

func isWord(b byte) bool {
	return b == '_' || b == '$' || b >= 0x80 || b >= '0' && b <= '9' || b|0x20 >= 'a' && b|0x20 <= 'z'
}

// oneDatabase refuses a script that switches between databases. Its value is the first database that the script selects.
type oneDatabase string

func (first *oneDatabase) use(name string) error {
	if *first != "" && string(*first) != name {
		return errs.New(errs.InvalidArchive, "the dump contains several databases: %s and %s", errs.Clip(string(*first)), errs.Clip(name)).WithHint("dump one database at a time")
	}
	*first = oneDatabase(name)
	return nil
}

// warnIfUnmarked warns of a script that may have been truncated between two statements.
func (s Server) warnIfUnmarked(f *file) {
	if f.format == plainSQL {
		s.warn("the file has no header of a known dump program, so it cannot be checked for completeness")
	}
}
