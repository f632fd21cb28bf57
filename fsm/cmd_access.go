package fsm

import (
	"strings"

	"kontiki/errs"
)

// AccessRefused notes in the audit that somebody asked for a change whose role he does not have. It changes nothing else.
type AccessRefused struct {
	Route   string `cbor:"route"`             // method and path, as api.Rules has them
	Project string `cbor:"project,omitempty"` // that it was about, "" for the cluster
	Role    string `cbor:"role"`              // that it takes
}

// Kind implements Body.
func (AccessRefused) Kind() Kind { return "access.refused" }

// BackupMade notes in the audit that somebody is given a backup, which has the keys to everything. It changes nothing else.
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
	return nil, errs.New(errs.Forbidden, "%s takes the role %s", clip(b.Route), clip(b.Role))
}

// projectOf gives the project that an audit record is about, by what its kind of command names; "" for one about the cluster.
func (t *tx) projectOf(kind Kind, object string) string {
	what, _, _ := strings.Cut(string(kind), ".")
	switch {
	case what == "project" || what == "hook" || what == "volume" || kind == DeploymentCreate{}.Kind() || kind == DeploymentRollback{}.Kind() || kind == RepairOrder{}.Kind():
		return clip(object)
	case what == "deployment":
		if d := t.state().Deployment(object); d != nil {
			return d.Project
		}
	case what == "certificate":
		if p := t.state().ProjectOfHost(object); p != nil {
			return p.Name
		}
	case what == "access":
		if parts := strings.Fields(object); len(parts) == 3 { // method, path and project
			return clip(parts[2])
		}
	}
	return ""
}
