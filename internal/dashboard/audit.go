package dashboard

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// auditPage shows the audit log.
type auditPage struct {
	Rows        []fsm.Audit
	Older       string
	First       bool
	Who, Object string
	What        string   // one of auditKinds
	Kinds       []choice // each choice's URL field holds the filter value
	Span        string
	Spans       []choice
	Automatic   bool   // the cluster's own changes are shown too
	CSV, Lines  string // export URLs
}

// deniedOnly is the filter for denied requests of any kind.
const deniedOnly = "refused"

// auditKinds are the action filters. The URL field of each holds a prefix of command kinds.
var auditKinds = []choice{{Name: "All actions"}, {Name: "Deployments", URL: "deployment"}, {Name: "Projects and variables", URL: "project"}, {Name: "Nodes", URL: "node"},
	{Name: "Users", URL: "user"}, {Name: "Sessions", URL: "session"}, {Name: "Tokens", URL: "token"}, {Name: "Settings", URL: "settings"}, {Name: "Backups", URL: "backup"}, {Name: "Denied", URL: deniedOnly}}

// actionLabels describes each audited action, whether it succeeded or was denied.
var actionLabels = map[fsm.Kind]string{
	"access.refused": "Request denied (insufficient permissions)", "alert.silence": "Silence or unsilence an alert", "certificate.set": "Store a certificate", "certificate.remove": "Remove a certificate",
	"channel.set": "Save a notification channel", "channel.delete": "Remove a notification channel", "cluster.init": "Create the cluster", "cluster.level": "Finish the cluster upgrade",
	"credential.set": "Store a credential", "credential.delete": "Remove a credential", "deployment.create": "Deploy", "deployment.rollback": "Roll back",
	"deployment.cancel": "Cancel a deployment", "hook.push": "Trigger the webhook (git push)", "join_token.create": "Create a join token", "node.join": "Join the cluster",
	"node.drain": "Drain or undrain the node", "node.remove": "Remove the node", "node.status": "Update the node’s status", "project.create": "Create the project",
	"project.update": "Change project settings", "project.delete": "Delete the project", "project.env": "Change variables", "project.hook": "Change the webhook",
	"project.maintenance": "Start or end maintenance", "removals.confirm": "Approve the removal of orphaned resources", "repair.order": "Start a repair", "secret.key": "Rotate the encryption key", "session.begin": "Sign in",
	"session.end": "Sign out", "settings.put": "Change settings", "token.create": "Create a token", "token.revoke": "Revoke a token",
	"user.put": "Add or update a user", "user.password": "Set a password", "user.remove": "Remove a user",
	"sso.set": "Configure single sign-on", "sso.disable": "Disable single sign-on", "session.sso": "Sign in with single sign-on",
	"user.totp_enable": "Enable two-factor authentication", "user.totp_disable": "Disable two-factor authentication",
	"user.totp_reset": "Reset two-factor authentication", "user.totp_recovery_codes": "Regenerate recovery codes",
	"database.recover": "Recover a database to a point in time",
	"job.start":        "Run a job", "job.cancel": "Cancel a job run",
	"snapshot.create": "Create a volume snapshot", "snapshot.delete": "Delete a volume snapshot", "snapshot.restore": "Restore a volume snapshot",
	"snapshot.restore_cancel": "Cancel a volume restore", "volume.import": "Import a volume", "volume.export": "Export a volume",
	"project.restart": "Restart services", "project.stop": "Stop services", "project.start": "Start services", "project.configure": "Scale or configure services",
	"container.exec": "Run a command in a container", "container.run": "Run a one-off container", "container.port_forward": "Forward a port",
	"container.upload": "Copy files to a container", "container.download": "Copy files from a container",
	"database.shell": "Open a database shell", "database.dump": "Dump a database", "database.import": "Import a database dump",
	"host_right.grant": "Grant host access", "host_right.revoke": "Revoke host access",
	"volume.delete": "Delete a volume", "trash.restore": "Restore from the trash", "trash.purge": "Purge a trash entry", "trash.export": "Export a trash entry",
	"volume.delete_stale": "Delete a stale volume", "volume.move": "Move volumes", "volume.move_cancel": "Cancel a volume move",
	"volume.accept_empty": "Start with an empty volume", "volume.accept_change": "Allow a volume change", "volume.adopt": "Mark a volume as manually restored",
	"backup.made": "Download a backup", "backup.ask": "Start a backup", "backup.forget": "Remove a backup from the list", "credential.allow": "Change which projects may use a credential",
	"authority.add": "Replace the cluster CA", "fence.lift": "Make a read-only cluster writable", "mirror.forget": "Stop using the PostgreSQL mirror",
	"volume.recover": "Restore missing volumes automatically", "volume.restore": "Restore volumes from a backup", "volumes.keep": "Keep or discard volume data from a backup",
}

// actionLabel returns the description of an action, or its name if it has none.
func actionLabel(k fsm.Kind) string { return cmp.Or(actionLabels[k], string(k)) }

// auditFilter converts the page's query parameters to a filter.
func auditFilter(page url.Values) client.AuditFilter {
	f := client.AuditFilter{Who: page.Get("who"), Object: page.Get("object"), Since: page.Get("span"), Action: page.Get("what")}
	f.NoAutomatic = page.Get("automatic") == "" && !strings.HasPrefix(f.Who, fsm.NodeActor(""))
	if f.Action == deniedOnly {
		f.Action, f.Refused = "", true
	}
	return f
}

func audit(v *request) (view, error) {
	query := v.URL.Query()
	filter, cursor := auditFilter(query), query.Get("cursor")
	filter.List = client.List{Limit: 100, Cursor: cursor}
	found, err := v.api.Audit(v.Context(), filter)
	if err != nil {
		return view{}, err
	}
	query.Del("cursor")
	p := auditPage{Rows: found.Items, First: cursor == "", Who: query.Get("who"), Object: query.Get("object"), What: query.Get("what"), Span: query.Get("span"),
		Automatic: query.Get("automatic") != ""}
	if found.NextCursor != "" {
		p.Older = withQuery(v.URL, "cursor", found.NextCursor)
	}
	for _, k := range auditKinds {
		k.Selected = k.URL == p.What
		p.Kinds = append(p.Kinds, k)
	}
	at := &url.URL{Path: v.URL.Path, RawQuery: query.Encode()}
	for _, s := range []choice{{Name: "24 h", URL: "1d"}, {Name: "7 d", URL: "7d"}, {Name: "30 d", URL: "30d"}, {Name: "All"}} {
		p.Spans = append(p.Spans, choice{Name: s.Name, URL: withQuery(at, "span", s.URL), Selected: s.URL == p.Span})
	}
	at.Path += "/export"
	p.CSV, p.Lines = withQuery(at, "format", api.FormatCSV), withQuery(at, "format", api.FormatJSONLines)
	return view{name: "audit", title: "Audit log", data: p}, nil
}

// exportAudit streams the API's export to the client.
func (s *server) exportAudit(w http.ResponseWriter, r *http.Request, v *request) {
	a := v.api
	a.download, a.relayErrors = w, true
	_ = a.ExportAudit(r.Context(), auditFilter(r.URL.Query()), r.URL.Query().Get("format"), io.Discard) // the API has sent the error as JSON
}
