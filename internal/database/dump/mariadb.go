package dump

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// mariadb imports into MariaDB, which cannot rename a database. One RENAME TABLE statement exchanges all tables. Views, routines,
// triggers and events cannot be moved, so they are dropped and created again, while the server is read-only.
type mariadb struct{ Server }

func (mariadb) accepts(f format) bool { return f == plainSQL || f == mariadbSQL }

// schema is a database with its objects.
type schema struct {
	name   string
	tables []string
	others []object
}

// object is a view, routine, trigger or event. Its kind is the keyword that DROP requires.
type object struct {
	kind, name string
	invalid    bool // a view that cannot be dumped
}

func (s schema) contents() contents {
	return contents{count: int64(len(s.tables)), empty: len(s.tables)+len(s.others) == 0}
}

// list returns the database with a name, or for "", the live one.
func (m mariadb) list(ctx context.Context, database string) (s schema, err error) {
	out, err := m.query(ctx, step{name: "list", what: "inspect the database", args: []string{database}})
	if err != nil {
		return s, err
	}
	for line := range strings.Lines(out) {
		kind, encoded, ok := strings.Cut(strings.TrimSpace(line), "\t")
		name, err := hex.DecodeString(encoded)
		switch {
		case err != nil || !ok:
			return s, errs.New(errs.Conflict, "failed to inspect the database: unexpected response %q", errs.Clip(line))
		case kind == "DATABASE":
			s.name = string(name)
		case kind == "TABLE":
			s.tables = append(s.tables, string(name))
		default:
			kind, invalid := strings.CutPrefix(kind, "INVALID ")
			s.others = append(s.others, object{kind, string(name), invalid})
		}
	}
	return s, nil
}

func (m mariadb) inspect(ctx context.Context) (contents, error) {
	s, err := m.list(ctx, "")
	return s.contents(), err
}

func (m mariadb) load(ctx context.Context, f *file) (contents, error) {
	m.warnIfUnmarked(f)
	var source string
	err := m.run(ctx, step{name: "load", what: "load the dump", env: []string{"KONTIKI_IMPORT_PASSWORD=" + rand.Text()}, input: func(w io.Writer) (err error) {
		source, err = rewriteMariaDB(w, f.Reader, f.format == mariadbSQL, "CURRENT_USER")
		return err
	}})
	if err != nil {
		return contents{}, err
	}
	s, err := m.list(ctx, stagingDatabase)
	if err == nil && len(s.others) > 0 {
		err = cmp.Or(m.run(ctx, step{name: "scheduler", what: "inspect the events"}), m.warnOfSource(ctx, s, source))
	}
	return s.contents(), err
}

// warnOfSource warns if the loaded triggers, routines or events seem to use the database that they were dumped from. It cannot
// refuse them, because a table may have the same name.
func (m mariadb) warnOfSource(ctx context.Context, staged schema, source string) error {
	live, err := m.list(ctx, "")
	if err != nil || source == "" || source == live.name {
		return err
	}
	text, err := m.definitions(ctx, staged)
	if use := regexp.MustCompile("(?:^|[\\s(,=])(`?" + regexp.QuoteMeta(strings.ToValidUTF8(source, "?")) + "`?\\.`?\\w+`?)").FindStringSubmatch(text); use != nil {
		m.warn("a trigger, routine or event refers to %s. If that is in the database %s, it keeps using that one instead of %s; remove the name from the dump, and import it again", use[1], source, live.name)
	}
	return err
}

// definitions returns the SQL that creates a database's objects other than tables.
func (m mariadb) definitions(ctx context.Context, s schema) (string, error) {
	args := []string{s.name}
	for _, o := range s.others {
		if o.kind == "VIEW" && !o.invalid {
			args = append(args, o.name)
		}
	}
	return m.query(ctx, step{name: "definitions", what: "read the views, routines, triggers and events", args: args})
}

func (m mariadb) activate(ctx context.Context) error {
	script, err := m.switchScript(ctx)
	if err != nil {
		return unchanged(err)
	}
	return m.run(ctx, step{name: "evaluate", what: "switch to the imported database", finish: true, input: copyFrom(strings.NewReader(script))})
}

// switchScript returns the call of the script's function switch, with the SQL for each of its steps.
func (m mariadb) switchScript(ctx context.Context) (string, error) {
	live, err := m.list(ctx, "")
	staged, err2 := m.list(ctx, stagingDatabase)
	if err = cmp.Or(err, err2); err != nil {
		return "", err
	}
	createOld, err := m.definitions(ctx, live)
	loaded, err2 := m.definitions(ctx, staged)
	definer, err3 := m.query(ctx, step{name: "definer", what: "find the application's account"})
	if err = cmp.Or(err, err2, err3); err != nil {
		return "", err
	}
	var createNew strings.Builder
	loaded = strings.ReplaceAll(loaded, quoteName(stagingDatabase)+".", "")
	if _, err := rewriteMariaDB(&createNew, bufio.NewReader(strings.NewReader(loaded)), false, strings.TrimSpace(definer)); err != nil {
		return "", err
	}
	exchange := rename(move{live.tables, live.name, replacedDatabase}, move{staged.tables, stagingDatabase, live.name})
	revert := rename(move{staged.tables, live.name, stagingDatabase}, move{live.tables, replacedDatabase, live.name})
	var script strings.Builder
	for _, part := range [][2]string{
		{"exchange", drop(stagingDatabase, staged.others) + drop(live.name, live.others) + exchange},
		{"create_new", createNew.String()},
		{"revert", drop(live.name, staged.others) + revert},
		{"create_old", drop(live.name, live.others) + createOld},
	} {
		fmt.Fprintf(&script, "%s='%s'\n", part[0], strings.ReplaceAll(part[1], "'", `'\''`))
	}
	return script.String() + "switch", nil // a truncated script lacks the call
}

// move is a group of tables that changes its database.
type move struct {
	tables   []string
	from, to string
}

func rename(moves ...move) string {
	var pairs []string
	for _, m := range moves {
		for _, table := range m.tables {
			pairs = append(pairs, fmt.Sprintf("%s.%s TO %s.%[2]s", quoteName(m.from), quoteName(table), quoteName(m.to)))
		}
	}
	if len(pairs) == 0 {
		return ""
	}
	return "RENAME TABLE " + strings.Join(pairs, ", ") + ";\n"
}

func drop(database string, objects []object) string {
	var sql strings.Builder
	for _, o := range objects {
		statement := fmt.Sprintf("DROP %s IF EXISTS %s.%s;\n", o.kind, quoteName(database), quoteName(o.name))
		if slices.Contains([]string{"PACKAGE", "PACKAGE BODY"}, o.kind) {
			statement = "SET sql_mode = ORACLE; " + statement + "SET sql_mode = DEFAULT;\n"
		}
		sql.WriteString(statement)
	}
	return sql.String()
}

func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// rewriteMariaDB copies a script without the statements that concern the server it was dumped from, and with another definer. It returns
// the name of the dumped database, or "".
func rewriteMariaDB(w io.Writer, r *bufio.Reader, fromDumpProgram bool, definer string) (source string, _ error) {
	c := &sqlCopier{in: r, out: bufio.NewWriterSize(w, bufferSize), mariadb: true, delimiter: ";", escapes: true}
	if fromDumpProgram {
		c.trailer = "-- Dump completed"
	}
	d := &mariadbDialect{copier: c, definer: definer}
	if err := c.copy(d); err != nil {
		return "", err
	}
	_, _ = c.out.WriteString("\nCOMMIT" + c.delimiter + "\n") // the client would silently roll back an open transaction; Flush reports an error
	return string(cmp.Or(d.dumped, d.database)), c.out.Flush()
}

type mariadbDialect struct {
	copier   *sqlCopier
	definer  string
	database oneDatabase // according to USE
	dumped   oneDatabase // according to the headers, of which concatenated dumps have several
}

const (
	versionComment = `(?:/\*M?!\d*\s*)`
	identifier     = "(?:`(?:[^`]|``)*`|\"[^\"]*\"|[\\w$[:^ascii:]]+)"
	qualifiedName  = `(?:` + identifier + `\s*\.\s*)?(` + identifier + `)`
	accountPart    = "(?:`(?:[^`]|``)*`|'[^']*'|\"[^\"]*\"|[\\w.%-]+(?:\\(\\))?)"
)

var (
	// Locks are not needed, and with them, a table cannot use its sequence.
	mariadbOmitted = statementPattern(versionComment + `?(GRANT|REVOKE|FLUSH|(UN)?LOCK TABLES|(CREATE|ALTER|DROP) (OR REPLACE )?(DATABASE|SCHEMA|USER|ROLE)|CHANGE (MASTER|REPLICATION)|` +
		`SET (GLOBAL |@@GLOBAL\.)gtid_\w+|SET (@@SESSION\.)?sql_log_bin)\b`)
	mariadbUse     = statementPattern("USE(?: `?|`)([^`;]+)`?\\s*;$")
	mariadbDefiner = statementPattern(`((?:` + versionComment + `|\*/|\s|CREATE\b|OR REPLACE\b|ALGORITHM\s*=\s*\w+)+DEFINER\s*=\s*)` + accountPart + `(?:@` + accountPart + `)?`)
	// A trigger is dumped as it was written, which may include its database.
	mariadbTrigger = statementPattern(`((?:` + versionComment + `|\*/|\s|CREATE\b|OR REPLACE\b|DEFINER\s*=\s*` + accountPart + `(?:@` + accountPart + `)?)+TRIGGER (?:IF NOT EXISTS )?)` +
		qualifiedName + `( (?:BEFORE|AFTER) [a-z\s]+? ON )` + qualifiedName)
	mariadbMode     = statementPattern(versionComment + `?SET (@\w+\s*=\s*@@\w+\s*,\s*)?(SESSION |@@)?sql_mode\s*=`)
	mariadbSource   = regexp.MustCompile(`^-- Host: .*\sDatabase: (.*\S)`)
	mariadbSequence = regexp.MustCompile("\\b(nextval|lastval)\\(`[^`]+`\\.")
)

func (d *mariadbDialect) statement(text string) (string, error) {
	switch {
	case strings.HasPrefix(text, "INSERT "):
		return text, nil
	case mariadbOmitted.MatchString(text):
		return "", nil
	case strings.HasPrefix(text, "CREATE TABLE "): // a default names its sequence with the database
		return mariadbSequence.ReplaceAllString(text, "$1("), nil
	case mariadbMode.MatchString(text):
		d.copier.escapes = !strings.Contains(strings.ToUpper(text), "NO_BACKSLASH_ESCAPES")
	}
	if m := mariadbUse.FindStringSubmatch(text); m != nil {
		return "", d.database.use(strings.TrimSpace(m[1]))
	}
	text = mariadbTrigger.ReplaceAllString(text, "$1$2$3$4")
	if m := mariadbDefiner.FindStringSubmatch(text); m != nil {
		return m[1] + d.definer + text[len(m[0]):], nil
	}
	return text, nil
}

func (d *mariadbDialect) comment(text []byte) error {
	if m := mariadbSource.FindSubmatch(text); m != nil {
		return d.dumped.use(string(m[1]))
	}
	return nil
}

// command handles DELIMITER. The client is told to ignore all other commands.
func (d *mariadbDialect) command(line string) (string, error) {
	words := strings.Fields(line)
	if len(words) != 2 || len(words[1]) > 16 || words[1][0] >= 0x80 {
		return "", errs.New(errs.InvalidArchive, "invalid command %q", errs.Clip(strings.TrimSpace(line))).WithHint("correct it in the file")
	}
	d.copier.delimiter = words[1]
	return line, nil
}
