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

// The SQLSTATE codes and classes that get special handling.
const (
	stateUnique      = "23505"
	stateLockTimeout = "55P03"
	stateReadOnly    = "25006"
	classResources   = "53" // insufficient resources: 53100 is a full disk
	classLogin       = "28"
	classIntegrity   = "23" // a constraint or unique index rejected a row
	classRaised      = "P0" // a function, such as a trigger, raised an error
	classRights      = "42501"
)

// stateOf returns the SQLSTATE of a server error, or "" for other errors.
func stateOf(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}

// failure turns a database or network error into a user-facing one that names the action, the database and the cause.
// An errs.Error is returned unchanged.
func (m *Mirror) failure(doing string, err error) error {
	var known *errs.Error
	if err == nil || errors.As(err, &known) {
		return err
	}
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		return m.refusal(doing, refused)
	}
	if errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err) {
		return errs.New(errs.Unavailable, "failed to %s database %s: timed out", doing, m.displayName()).
			WithHint("check the PostgreSQL server; the mirror catches up when it responds")
	}
	hint := "check the PostgreSQL server and the network; the mirror catches up when it responds"
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "set sslrootcert to the server's CA certificate file, and check that the server's certificate matches the host in the connection string"
	}
	// The driver's message may include the user and address, but never the password.
	return errs.New(errs.Unavailable, "failed to %s database %s: %s", doing, m.displayName(), lastOf(err)).WithHint("%s", hint)
}

// refusal turns an error that PostgreSQL returned into a user-facing error with a hint.
func (m *Mirror) refusal(doing string, pg *pgconn.PgError) error {
	said := pg.Message + " (SQLSTATE " + pg.Code + ")"
	switch {
	case pg.Code == stateReadOnly:
		return errs.New(errs.Unavailable, "failed to %s database %s: %s", doing, m.displayName(), said).
			WithHint("the PostgreSQL server is a standby: connect to the primary, or list several hosts with target_session_attrs=read-write")
	case strings.HasPrefix(pg.Code, classResources):
		return errs.New(errs.DiskFull, "failed to %s database %s: %s", doing, m.displayName(), said).
			WithHint("free up disk space or other resources on the PostgreSQL server; the mirror then catches up automatically")
	case strings.HasPrefix(pg.Code, classLogin):
		return errs.New(errs.Unavailable, "failed to %s database %s: %s", doing, m.displayName(), said).
			WithHint("check the role name, the password file and the server's pg_hba.conf")
	case pg.Code == classRights:
		return errs.New(errs.Unavailable, "failed to %s database %s: %s", doing, m.displayName(), said).
			WithHint("the PostgreSQL role needs permission to create tables in its schema and temporary tables in the database")
	case strings.HasPrefix(pg.Code, classIntegrity) && pg.ConstraintName != pg.TableName+"_pkey" || strings.HasPrefix(pg.Code, classRaised):
		return errs.New(errs.SchemaMismatch, "failed to %s database %s: rows are rejected by %s (not created by Kontiki): %s",
			doing, m.displayName(), refuser(pg), said).
			WithHint("drop the constraint or trigger: the mirror's tables must accept every row (see docs/MIRROR.md)")
	case strings.HasPrefix(pg.Code, "42"): // the schema differs from the migrations
		return errs.New(errs.SchemaMismatch, "failed to %s database %s: %s", doing, m.displayName(), said).
			WithHint("the mirror's tables were modified; see docs/MIRROR.md")
	}
	return errs.New(errs.Unavailable, "failed to %s database %s: %s", doing, m.displayName(), said).
		WithHint("no action needed: the mirror retries and catches up automatically")
}

// refuser names the constraint, column or trigger that rejected a row.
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

// lastOf returns the innermost error's message. The wrappers only repeat the address.
func lastOf(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}
