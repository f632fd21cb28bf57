package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/errs"
)

// SQLSTATE codes, and classes of them, that are told apart.
const (
	stateUnique      = "23505"
	stateLockTimeout = "55P03"
	stateReadOnly    = "25006"
	classResources   = "53" // insufficient resources: 53100 is a full disk
	classLogin       = "28"
	classIntegrity   = "23" // a constraint or a unique index refuses a row
	classRaised      = "P0" // a function, and so a trigger, refuses it
	classRights      = "42501"
)

// stateOf gives the SQLSTATE of what the server said, "" when it said nothing.
func stateOf(err error) string {
	var pg *pgconn.PgError
	if errors.As(err, &pg) {
		return pg.Code
	}
	return ""
}

// failure gives what the database or the way to it did as an error for people: what was being done, to which database, and
// what the server said. An Error stays as it is.
func (m *Mirror) failure(doing string, err error) error {
	var known *errs.Error
	if err == nil || errors.As(err, &known) {
		return err
	}
	var refused *pgconn.PgError
	if errors.As(err, &refused) {
		return m.refusal(doing, refused)
	}
	if errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err) {
		return errs.New(errs.Unavailable, "%s database %s: it does not answer", doing, m.where()).
			WithHint("look after the PostgreSQL server; the mirror catches up when it answers")
	}
	hint := "look after the PostgreSQL server and the way to it; the mirror catches up when it answers"
	var unknown *tls.CertificateVerificationError
	if errors.As(err, &unknown) {
		hint = "sslrootcert names the file of who certified the server, and the certificate has to be for the host in the connection string"
	}
	// The client's own words may tell the user and the address, which is fine, and never the password.
	return errs.New(errs.Unavailable, "%s database %s: %s", doing, m.where(), lastOf(err)).WithHint("%s", hint)
}

// refusal is failure for what the server itself said.
func (m *Mirror) refusal(doing string, pg *pgconn.PgError) error {
	said := pg.Message + " (SQLSTATE " + pg.Code + ")"
	switch {
	case pg.Code == stateReadOnly:
		return errs.New(errs.Unavailable, "%s database %s: %s", doing, m.where(), said).
			WithHint("it is a standby: name the primary, or several hosts with target_session_attrs=read-write")
	case strings.HasPrefix(pg.Code, classResources):
		return errs.New(errs.DiskFull, "%s database %s: %s", doing, m.where(), said).
			WithHint("make room on the PostgreSQL server; the mirror catches up then")
	case strings.HasPrefix(pg.Code, classLogin):
		return errs.New(errs.Unavailable, "%s database %s: %s", doing, m.where(), said).
			WithHint("look at the role's name, at the file with its password, and at what the server's pg_hba.conf lets in")
	case pg.Code == classRights:
		return errs.New(errs.Unavailable, "%s database %s: %s", doing, m.where(), said).
			WithHint("the role needs the rights to make tables in its schema and temporary tables in the database")
	case strings.HasPrefix(pg.Code, classIntegrity) && pg.ConstraintName != pg.TableName+"_pkey" || strings.HasPrefix(pg.Code, classRaised):
		return errs.New(errs.SchemaMismatch, "%s database %s: rows of the mirror are refused by %s, which it did not make: %s",
			doing, m.where(), refuser(pg), said).
			WithHint("drop it; what is added to the mirror's tables has to take every row: see docs/MIRROR.md")
	case strings.HasPrefix(pg.Code, "42"): // what is there is not what the migrations made
		return errs.New(errs.SchemaMismatch, "%s database %s: %s", doing, m.where(), said).
			WithHint("somebody has changed the mirror's tables; see docs/MIRROR.md")
	}
	return errs.New(errs.Unavailable, "%s database %s: %s", doing, m.where(), said).
		WithHint("the mirror tries again and catches up")
}

// refuser names what on a table refuses a row.
func refuser(pg *pgconn.PgError) string {
	switch {
	case pg.ConstraintName != "":
		kind := "constraint"
		if pg.Code == stateUnique {
			kind = "unique index"
		}
		return fmt.Sprintf("the %s %q of table %q", kind, pg.ConstraintName, pg.TableName)
	case pg.ColumnName != "":
		return fmt.Sprintf("the column %q of table %q", pg.ColumnName, pg.TableName)
	}
	where, _, _ := strings.Cut(pg.Where, "\n")
	return strings.TrimSuffix("a trigger: "+where, ": ")
}

// lastOf gives the innermost words of an error: those around them repeat the address.
func lastOf(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}
