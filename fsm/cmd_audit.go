package fsm

import (
	"strings"

	"kontiki/errs"
)

// AccessRefused records in the audit log that a change was denied because the caller lacks the required role. It
// changes nothing else.
type AccessRefused struct {
	Route   string `cbor:"route"`             // method and path, as in api.Rules
	Project string `cbor:"project,omitempty"` // the affected project; "" for the cluster
	Role    string `cbor:"role"`              // the required role
}

// Kind implements Body.
func (AccessRefused) Kind() Kind { return "access.refused" }

// BackupMade records in the audit log that a backup, which contains all of the cluster's keys, was downloaded. It
// changes nothing else.
type BackupMade struct {
	StateOnly bool `cbor:"state_only,omitempty"`
}

// Kind implements Body.
func (BackupMade) Kind() Kind { return "backup.made" }

func init() {
	registerAt(Level6, true, func(*tx, Command, BackupMade) (any, error) { return nil, nil }, func(BackupMade) string { return "" })
	registerAt(Level6, true, applyAccessRefused, func(b AccessRefused) string { return strings.TrimSpace(b.Route + " " + b.Project) })
}

func applyAccessRefused(_ *tx, _ Command, b AccessRefused) (any, error) {
	return nil, errs.New(errs.Forbidden, "%s requires the %s role", clip(b.Route), clip(b.Role))
}
