package dump

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"kontiki/errs"
)

// postgres imports into PostgreSQL. The dump runs as a temporary superuser role, because extensions and some other objects
// require one. Its objects are then reassigned to the database's owner.
type postgres struct{ Server }

func (postgres) accepts(f format) bool {
	return f == plainSQL || f == postgresSQL || f == postgresCustom || f == postgresTar
}

func (p postgres) inspect(ctx context.Context) (contents, error) {
	return p.count(ctx, step{name: "count", what: "inspect the database"})
}

func (p postgres) load(ctx context.Context, f *file) (contents, error) {
	if err := p.run(ctx, step{name: "prepare", what: "create a temporary database"}); err != nil {
		return contents{}, err
	}
	p.warnIfUnmarked(f)
	err := p.run(ctx, step{name: "load", what: "load the dump", input: func(w io.Writer) error {
		if f.format == postgresCustom || f.format == postgresTar {
			return p.convert(ctx, w, f)
		}
		return rewritePostgres(w, f.Reader, f.format == postgresSQL)
	}})
	if err != nil {
		return contents{}, err
	}
	return p.count(ctx, step{name: "finish", what: "prepare the imported database"})
}

// convert writes an archive as SQL, so that the same rules apply to all formats.
func (p postgres) convert(ctx context.Context, w io.Writer, archive io.Reader) error {
	r, converted := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		converted.CloseWithError(p.run(ctx, step{name: "convert", what: "read the dump", input: copyFrom(archive), output: converted}))
	}()
	err := rewritePostgres(w, bufio.NewReaderSize(r, bufferSize), true)
	r.CloseWithError(errors.New("the import has failed"))
	<-done
	return err
}

func (p postgres) activate(ctx context.Context) error {
	return p.run(ctx, step{name: "switch", what: "switch to the imported database", finish: true})
}

// rewritePostgres copies a script without the statements that concern the server it was dumped from.
func rewritePostgres(w io.Writer, r *bufio.Reader, fromPgDump bool) error {
	c := &sqlCopier{in: r, out: bufio.NewWriterSize(w, bufferSize), delimiter: ";"}
	if fromPgDump {
		c.trailer = "-- PostgreSQL database dump complete"
	}
	if err := c.copy(&postgresDialect{copier: c, cleaning: fromPgDump}); err != nil {
		return err
	}
	// psql would silently roll back an open transaction.
	_, _ = c.out.WriteString("\nSET client_min_messages = error; COMMIT;\n") // Flush reports an error
	return c.out.Flush()
}

type postgresDialect struct {
	copier   *sqlCopier
	database oneDatabase
	cleaning bool // the script is from pg_dump, and has not created anything yet
}

// statementPattern compiles a pattern for the start of a statement, in which a space stands for any white space.
func statementPattern(alternatives ...string) *regexp.Regexp {
	return regexp.MustCompile(`^(?is:` + strings.ReplaceAll(strings.Join(alternatives, "|"), " ", `\s+`) + `)`)
}

const (
	postgresName = `(?:"(?:[^"]|"")+"|[\w$[:^ascii:]]+)`
	postgresGap  = `(?:\s|--[^\n]*\n|/\*[^*]*\*+(?:[^*/][^*]*\*+)*/)` // white space or a comment
)

var (
	postgresOmitted = statementPattern(
		`(GRANT|REVOKE|ALTER DEFAULT PRIVILEGES|ALTER SYSTEM|REASSIGN OWNED|DROP OWNED)\b`,
		`ALTER [^']* OWNER TO `+postgresName+`\s*;$`,
		`(RE)?SET (SESSION AUTHORIZATION|ROLE)\b`,
		`(CREATE|ALTER|DROP|COMMENT ON) (DATABASE|ROLE|USER|GROUP|TABLESPACE|SUBSCRIPTION) `,
		`SET (default_tablespace|transaction_timeout)\b`, // the latter is unknown before version 17
		`(CREATE|ALTER|COMMENT ON) EVENT TRIGGER [^']*\b_heroku"?\.`,
	)
	// The groups are the statement up to its list of roles, and the rest.
	postgresRevokePublic = statementPattern(`(REVOKE (?:ALL|ALL PRIVILEGES|EXECUTE) ON (?:ALL )?(?:FUNCTION|PROCEDURE|ROUTINE)S?\b(?:"[^"]*"|--[^\n]*\n|[^"-])+\bFROM )` +
		`((?:` + postgresName + `\s*,\s*)*(?:PUBLIC|"public")[\s,;].*)`)
	// These end like a change of owner, but rename something called "owner", or have other actions first.
	postgresRenameOwner = statementPattern(`ALTER \w+ .*\S RENAME` + postgresGap + `+(?:(?:COLUMN|CONSTRAINT|ATTRIBUTE)` + postgresGap + `+)?owner TO `)
	postgresOwnerLast   = statementPattern(`(ALTER .*),(` + postgresGap + `*OWNER TO ` + postgresName + `\s*);$`)
	postgresUserMapping = statementPattern(`\w+ USER MAPPING `)
	postgresCleanup     = statementPattern(`(DROP |ALTER |CREATE OR REPLACE VIEW |SELECT pg_catalog\.lo_unlink\()`)
	postgresSchema      = statementPattern(`CREATE SCHEMA (?:IF NOT EXISTS )?(` + postgresName + `)(?: AUTHORIZATION ` + postgresName + `)?\s*;$`)
	postgresExtension   = statementPattern(`CREATE EXTENSION (?:IF NOT EXISTS )?"?([\w-]+)`)
	postgresLargeObject = statementPattern(`SELECT pg_catalog\.lo_create\(`)
	postgresStrings     = statementPattern(`SET standard_conforming_strings\s*(?:=|TO)\s*'?(\w+)`)
	psqlConnect         = regexp.MustCompile(`^\\c(?:onnect)?\s+(?:-reuse-previous=on\s+)?(.*\S)`)
	psqlEncoding        = regexp.MustCompile(`^\\encoding\s+'?([\w-]+)'?\s*(?:;\s*)?$`)
	psqlHarmless        = regexp.MustCompile(`^\\(restrict|unrestrict|encoding|echo|timing|(un)?set\s+(ON_ERROR_STOP|ECHO|QUIET))\b`)
)

// The statements that select the role for the following statement, and return to the role of the import.
const (
	asOwnerIf = "SELECT pg_catalog.set_config('role', CASE WHEN %s THEN pg_catalog.pg_get_userbyid(pg_catalog.current_setting('kontiki.owner')::pg_catalog.oid) " +
		"ELSE 'none' END, false); "
	asImport = " SET ROLE " + stagingDatabase + ";"
)

func (*postgresDialect) comment([]byte) error { return nil }

func (d *postgresDialect) statement(text string) (string, error) {
	if strings.HasPrefix(text, "INSERT ") {
		return text, nil
	}
	if m := postgresRevokePublic.FindStringSubmatch(text); m != nil {
		// The function, its schema or an argument's type may exist only on the other server. No name can contain the random quote.
		return fmt.Sprintf("DO $_%s$ BEGIN %sPUBLIC; EXCEPTION WHEN undefined_function OR invalid_schema_name OR undefined_object THEN END $_%[1]s$;%[3]s",
			rand.Text(), m[1], lineBreaks(m[2])), nil
	}
	if m := postgresOwnerLast.FindStringSubmatch(text); m != nil {
		text = m[1] + lineBreaks(m[2]) + ";"
	}
	switch {
	case postgresOmitted.MatchString(text) && !postgresUserMapping.MatchString(text) && !postgresRenameOwner.MatchString(text):
		return "", nil
	case d.cleaning && postgresCleanup.MatchString(text): // from pg_dump --clean; it would fail in the new database
		return "", nil
	case postgresLargeObject.MatchString(text): // reassigning them would take one lock each
		return fmt.Sprintf(asOwnerIf, "true") + text + asImport, nil
	}
	d.cleaning = d.cleaning && !strings.HasPrefix(text, "CREATE ")
	if m := postgresStrings.FindStringSubmatch(text); m != nil {
		d.copier.escapes = strings.EqualFold(m[1], "off")
	}
	if m := postgresSchema.FindStringSubmatch(text); m != nil {
		return "CREATE SCHEMA IF NOT EXISTS " + m[1] + ";" + lineBreaks(text), nil
	}
	if m := postgresExtension.FindStringSubmatch(text); m != nil {
		// The owner gets a trusted extension, as if it had created it. Any other stays the superuser's, with its functions.
		trusted := "EXISTS (SELECT FROM pg_catalog.pg_available_extension_versions v WHERE name = '" + m[1] + "' AND pg_catalog.to_jsonb(v) ->> 'trusted' = 'true')"
		if text = fmt.Sprintf(asOwnerIf, trusted) + text + asImport; strings.Contains(text, "heroku_ext") {
			text = "CREATE SCHEMA IF NOT EXISTS heroku_ext; " + text
		}
	}
	return text, nil
}

func (d *postgresDialect) command(line string) (string, error) {
	if m := psqlConnect.FindStringSubmatch(line); m != nil {
		return "", d.database.use(m[1])
	}
	if m := psqlEncoding.FindStringSubmatch(line); m != nil {
		return "SET client_encoding = '" + m[1] + "';" + lineBreaks(line), nil
	}
	if !psqlHarmless.MatchString(line) {
		return "", errs.New(errs.InvalidArchive, "the file contains the psql command %s", errs.Clip(strings.Fields(line)[0])).WithHint("remove it from the file")
	}
	return "", nil
}
