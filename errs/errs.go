// Package errs defines the errors that Kontiki reports to users. Each has a stable code, an HTTP status, a message that
// says what failed and, optionally, a hint that says what to do next. The state machine, the API and the client share
// this package, so a code means the same on both ends of a connection and callers never need to compare messages.
package errs

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"runtime"
	"slices"
	"strings"
)

// Code is the stable, machine-readable name of an error.
type Code string

// The error codes. Status maps each to its HTTP status.
const (
	Invalid          Code = "invalid"         // a value in the request is invalid
	InvalidJSON      Code = "invalid_json"    // the body is not the expected JSON document
	UnknownField     Code = "unknown_field"   // the body or query has an unknown field
	InvalidArchive   Code = "invalid_archive" // the upload is not a safe, complete archive
	NoIndex          Code = "no_index"        // a static site has no index.html
	Unauthorized     Code = "unauthorized"    // the token is missing, unknown, expired or revoked
	Forbidden        Code = "forbidden"       // the token is valid but lacks the role, or the request is cross-origin
	NotFound         Code = "not_found"       // the named object does not exist
	MethodNotAllowed Code = "method_not_allowed"
	Exists           Code = "already_exists"     // an object with that name already exists
	Conflict         Code = "conflict"           // the object's state does not allow the request
	StaleReport      Code = "stale_report"       // a report for a phase or attempt that has already ended
	IdempotencyReuse Code = "idempotency_reuse"  // the Idempotency-Key was used for a different request
	TooLarge         Code = "too_large"          // the body exceeds the size limit
	UnsupportedType  Code = "unsupported_type"   // the route does not accept the Content-Type
	TooMany          Code = "too_many_requests"  // a limit was reached; retry after Retry-After
	NoLeader         Code = "no_leader"          // there is no leader to accept the write
	NotLeader        Code = "not_leader"         // this node is not the leader (between nodes only)
	Unavailable      Code = "unavailable"        // the node cannot handle the request right now
	Timeout          Code = "timeout"            // the outcome is unknown; retry with the same Idempotency-Key
	DiskFull         Code = "disk_full"          // a node is out of disk space
	DockerTimeout    Code = "docker_timeout"     // the Docker engine did not respond in time
	DockerError      Code = "docker_error"       // the Docker engine returned an error
	BlobMissing      Code = "blob_missing"       // no reachable node holds the content
	ImageMissing     Code = "image_missing"      // the image is not available from a registry or any node
	NoEngine         Code = "no_engine"          // a Docker engine is required, and the node has none
	BuildFailed      Code = "build_failed"       // the Dockerfile failed to build
	GitFailed        Code = "git_failed"         // the repository, branch or commit cannot be fetched
	Policy           Code = "policy"             // cluster policy forbids the request, such as for a privileged container
	KeyMissing       Code = "key_missing"        // no reachable node holds the key that a value is encrypted with
	Digest           Code = "digest_mismatch"    // content does not match its digest
	Unhealthy        Code = "unhealthy"          // the health check did not pass in time
	Deadline         Code = "deadline_exceeded"  // a phase took longer than its deadline
	Stuck            Code = "stuck"              // no heartbeat or progress within the stuck timeout
	NodeLost         Code = "node_lost"          // a participating node was lost and no other can take over
	RemovedPeer      Code = "removed_peer"       // a removed node reconnected with its old ID
	IdentityMismatch Code = "identity_mismatch"  // a node's identity does not match its data
	JoinToken        Code = "invalid_join_token" // a join token is unknown, used or expired
	TOTPRequired     Code = "totp_required"      // the account requires a two-factor authentication code
	InvalidTOTP      Code = "invalid_totp"       // the authentication code or recovery code is incorrect or was already used
	QuorumLoss       Code = "quorum_loss"        // the change would make the cluster lose quorum
	SchemaMismatch   Code = "schema_mismatch"    // the mirror database has tables that do not match Kontiki's schema
	ForeignMirror    Code = "foreign_mirror"     // the database is the mirror of another cluster
	MirrorAhead      Code = "mirror_ahead"       // the mirror has a later state or term than the cluster
	StateCorrupt     Code = "state_corrupt"      // stored state failed verification
	UpgradePending   Code = "upgrade_pending"    // a higher cluster level is required: see kontiki upgrade
	Fenced           Code = "fenced"             // the cluster was recovered on another node, so this node refuses changes
	UnknownCommand   Code = "unknown_command"    // a log entry of a kind this version does not know
	BadCommand       Code = "bad_command"        // a log entry that cannot be decoded
	Internal         Code = "internal"           // a bug in Kontiki
)

var statuses = map[Code]int{
	Invalid: http.StatusBadRequest, InvalidJSON: http.StatusBadRequest, UnknownField: http.StatusBadRequest,
	InvalidArchive: http.StatusUnprocessableEntity, NoIndex: http.StatusUnprocessableEntity,
	Unauthorized: http.StatusUnauthorized, Forbidden: http.StatusForbidden, NotFound: http.StatusNotFound,
	MethodNotAllowed: http.StatusMethodNotAllowed, Exists: http.StatusConflict, Conflict: http.StatusConflict,
	StaleReport: http.StatusConflict, IdempotencyReuse: http.StatusConflict,
	TooLarge: http.StatusRequestEntityTooLarge, UnsupportedType: http.StatusUnsupportedMediaType,
	TooMany: http.StatusTooManyRequests, NoLeader: http.StatusServiceUnavailable,
	NotLeader: http.StatusMisdirectedRequest, Unavailable: http.StatusServiceUnavailable,
	Timeout: http.StatusGatewayTimeout, DiskFull: http.StatusInsufficientStorage,
	DockerTimeout: http.StatusGatewayTimeout, DockerError: http.StatusBadGateway,
	BlobMissing: http.StatusServiceUnavailable, ImageMissing: http.StatusUnprocessableEntity,
	NoEngine: http.StatusUnprocessableEntity, BuildFailed: http.StatusUnprocessableEntity, GitFailed: http.StatusUnprocessableEntity,
	Policy: http.StatusForbidden, KeyMissing: http.StatusServiceUnavailable, Digest: http.StatusUnprocessableEntity,
	Unhealthy: http.StatusBadGateway, Deadline: http.StatusGatewayTimeout, Stuck: http.StatusGatewayTimeout,
	NodeLost: http.StatusServiceUnavailable, RemovedPeer: http.StatusForbidden,
	IdentityMismatch: http.StatusConflict, JoinToken: http.StatusForbidden, QuorumLoss: http.StatusConflict,
	SchemaMismatch: http.StatusConflict, ForeignMirror: http.StatusConflict, MirrorAhead: http.StatusConflict,
	TOTPRequired: http.StatusUnauthorized, InvalidTOTP: http.StatusUnauthorized,
	UpgradePending: http.StatusConflict, Fenced: http.StatusConflict,
	StateCorrupt: http.StatusInternalServerError, UnknownCommand: http.StatusBadRequest,
	BadCommand: http.StatusBadRequest, Internal: http.StatusInternalServerError,
}

// Error is an error that a user can act on. Message says what failed, Hint says what to do next, and Field names the
// offending part of the input, if any.
type Error struct {
	Code    Code   `json:"code" cbor:"c"`
	Message string `json:"message" cbor:"m"`
	Field   string `json:"field,omitempty" cbor:"f,omitempty"`
	Hint    string `json:"hint,omitempty" cbor:"h,omitempty"`
	cause   error
	message template  // how Message was formatted
	hint    template  // how Hint was formatted
	stack   []uintptr // where the error was created; nil for a decoded error
}

// template is a format string with its arguments.
type template struct {
	format string
	args   []any
}

// maxFrames is the maximum number of stack frames that an Error records.
const maxFrames = 16

// New returns an Error whose message is formatted as by fmt.Errorf. It records the caller's stack.
func New(code Code, format string, args ...any) *Error {
	wrapped := fmt.Errorf(format, args...)
	e := &Error{Code: code, Message: wrapped.Error(), cause: errors.Unwrap(wrapped), message: template{format, args}}
	var frames [maxFrames]uintptr
	e.stack = slices.Clone(frames[:runtime.Callers(2, frames[:])]) // skip New itself
	return e
}

// Arguments returns the message's format arguments as strings. It omits arguments that are errors, because their
// wording is not stable. An Error decoded from JSON or CBOR has no arguments.
func (e *Error) Arguments() []string {
	var out []string
	for _, a := range e.message.args {
		if _, is := a.(error); !is {
			out = append(out, fmt.Sprint(a))
		}
	}
	return out
}

// Stack returns where the error was created, as one "function (file:line)" line per call, innermost first. It is empty
// for an Error decoded from JSON or CBOR.
func (e *Error) Stack() string {
	if len(e.stack) == 0 {
		return ""
	}
	var b strings.Builder
	frames := runtime.CallersFrames(e.stack)
	for {
		f, more := frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") {
			fmt.Fprintf(&b, "%s (%s:%d)\n", f.Function, path.Base(f.File), f.Line)
		}
		if !more {
			return strings.TrimSuffix(b.String(), "\n")
		}
	}
}

// WithField sets the offending input field and returns e.
func (e *Error) WithField(field string) *Error { e.Field = field; return e }

// WithHint sets the hint, which says what to do next, and returns e.
func (e *Error) WithHint(format string, args ...any) *Error {
	e.Hint, e.hint = fmt.Sprintf(format, args...), template{format, args}
	return e
}

// Reworded returns a copy of e whose message and hint are formatted again with other format strings. formats maps a
// format string, or the complete text of a hint, to its replacement. Text without an entry is unchanged.
func (e *Error) Reworded(formats map[string]string) *Error {
	c := *e
	if format, ok := formats[e.message.format]; ok {
		c.Message = fmt.Errorf(format, e.message.args...).Error()
	}
	if format, ok := formats[e.hint.format]; ok {
		c.Hint = fmt.Sprintf(format, e.hint.args...)
	} else if hint, ok := formats[e.Hint]; ok {
		c.Hint = hint
	}
	return &c
}

// Error returns the message, followed by the hint in parentheses if there is one.
func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Message
	}
	return e.Message + " (" + e.Hint + ")"
}

// Unwrap returns the error that New wrapped with %w, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Is reports whether target is an Error with the same code, so errors.Is(err, errs.New(errs.NotFound, "")) works.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Join is like errors.Join, but separates the messages with "; " so that the result fits on one line.
func Join(all ...error) error {
	err := errors.Join(all...)
	if err == nil {
		return nil
	}
	return joined{err}
}

type joined struct{ error }

func (j joined) Error() string { return strings.ReplaceAll(j.error.Error(), "\n", "; ") }

func (j joined) Unwrap() error { return j.error }

// CodeOf returns the code of the first Error in err's chain. It returns Internal for any other error and "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Internal
}

// From returns the first Error in err's chain, or wraps err in an Internal error. From(nil) is nil.
func From(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return New(Internal, "%w", err)
}

// Status returns the HTTP status for a code, or 500 for an unknown code.
func Status(code Code) int {
	if s, ok := statuses[code]; ok {
		return s
	}
	return http.StatusInternalServerError
}

// Transient reports whether retrying the same request later may succeed.
func Transient(err error) bool {
	switch CodeOf(err) {
	case NoLeader, NotLeader, Unavailable, Timeout, DiskFull, DockerTimeout, DockerError, BlobMissing, KeyMissing, Unhealthy,
		Deadline, NodeLost, Internal:
		return true
	}
	return false
}
