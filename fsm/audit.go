package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Audit is an audit log record of one change made by a user.
type Audit struct {
	Index   uint64 `json:"index"`
	At      Time   `json:"at"`
	Actor   string `json:"actor"`
	Action  Kind   `json:"action"`
	Object  string `json:"object,omitempty"`
	Refused string `json:"refused,omitempty"` // the error code, if the change was rejected
	// Project is the affected project, or "" for the cluster; from Level6 on.
	Project string `json:"project,omitempty"`
	// Changes says what was changed, such as "keep: 5 → 7". It names variables, but never contains their values or a secret.
	// It is "" for a rejected change; from Level8 on.
	Changes string `json:"changes,omitempty"`
	Caller
}

// Automatic reports whether the cluster made the change itself, such as a repair or a node's status update. Creating the
// cluster and its admin tokens is recorded under a node's name too, but is requested by a user.
func (a Audit) Automatic() bool {
	return strings.HasPrefix(a.Actor, NodeActor("")) && a.Action != ClusterInit{}.Kind() && a.Action != TokenCreate{}.Kind()
}

// Caller describes the origin of a change; from Level6 on.
type Caller struct {
	Token   string `json:"token,omitempty"`   // name of the token used, or "session" for a user's session
	Via     string `json:"via,omitempty"`     // ViaPage or ViaWebhook, "" for the API
	Address string `json:"address,omitempty"` // client address
	Request string `json:"request,omitempty"` // ID of the request
}

// The values of Caller.Via for changes that did not come through the API.
const (
	ViaPage    = "page"
	ViaWebhook = "webhook"
)

// audit returns the audit record for a command.
func (t *tx) audit(cmd Command, object string, refused errs.Code) Audit {
	a := Audit{Index: t.index, At: cmd.Time, Actor: cmd.Actor, Action: cmd.Kind, Object: clip(object), Refused: string(refused)}
	if !t.has(feature.AuditDetails) {
		return a
	}
	if cmd.Kind == (AlertSilence{}).Kind() && t.has(feature.SilenceNames) {
		a.Object = strings.TrimSuffix(a.Object, "/") // a silence without an object is named "<kind>/"
	}
	a.Project = t.projectOf(cmd.Kind, object)
	if refused == "" {
		a.Changes = t.changes
	}
	if c := cmd.Caller; c != nil {
		a.Caller = Caller{Token: clip(c.Token), Via: clip(c.Via), Address: clip(c.Address), Request: clip(c.Request)}
	}
	return a
}

// Audit returns the newest n audit records, newest first.
func (f *FSM) Audit(n int) []Audit {
	f.mu.Lock()
	v := f.audit.view()
	f.mu.Unlock()
	var out []Audit
	for seq := v.next; seq > v.first && len(out) < n; seq-- {
		out = append(out, *v.at(seq - 1))
	}
	return out
}

// projectOf returns the project that an audit record belongs to, based on the command's kind and object, or "" for the
// cluster.
func (t *tx) projectOf(kind Kind, object string) string {
	what, _, _ := strings.Cut(string(kind), ".")
	switch {
	case what == "project" || what == "hook" || what == "volume" || kind == DeploymentCreate{}.Kind() || kind == DeploymentRollback{}.Kind() || kind == RepairOrder{}.Kind():
		return clip(object)
	case t.has(feature.VolumeAudit) && slices.Contains([]string{"snapshot", "trash", "failover", "previews", "preview", "pull_request"}, what) && kind != SnapshotsDisown{}.Kind():
		return clip(object)
	case what == "host_right" || what == "container" || what == "database" && kind != DatabaseDissolve{}.Kind():
		project, _, _ := strings.Cut(object, " ")
		return clip(project)
	case what == "job":
		project, _, _ := strings.Cut(object, "/")
		return clip(project)
	case what == "deployment" || what == "database":
		if d := t.state().Deployment(object); d != nil {
			return d.Project
		}
	case what == "certificate":
		if p := t.state().ProjectOfHost(object); p != nil {
			return p.Name
		}
	case what == "access":
		if parts := strings.Fields(object); len(parts) == 3 { // the object has the form "<method> <path> <project>"
			return clip(parts[2])
		}
	}
	return ""
}
