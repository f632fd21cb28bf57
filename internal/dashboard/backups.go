package dashboard

import (
	"html/template"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
)

// backupsGroup is the group of settings that the backups page shows.
const backupsGroup = "backups"

// backupsPage shows the status of backups, their list and their settings.
type backupsPage struct {
	api.BackupSummary
	Interval      string // "" if there is no schedule
	Configured    bool   // a destination and a recipient are set
	Running       bool
	Rows          []backupRow
	Pager         pager
	Alerts        []api.Alert
	Form          settingsPart
	MinPassphrase int
}

type backupRow struct {
	fsm.Backup
	Class, Label string
}

// backupKey is a newly generated encryption key. The cluster never stores the private key.
type backupKey struct {
	Private string
	File    template.URL // data URL of the key file
}

// backupPages registers the backups page and its forms.
func (s *server) backupPages() {
	s.pages.HandleFunc("POST /backups/download", s.signedIn(s.downloadBackup))
	s.handleForm("POST /backups", func(v *request) (string, error) {
		return "/settings/backups", errOf(v.api.AskBackup(v.Context()))
	})
}

func (v *request) showBackups(settings fsm.Settings, form settingsPart) (view, error) {
	list, err := v.api.Backups(v.Context())
	if err != nil {
		return view{}, err
	}
	p := backupsPage{BackupSummary: list.BackupSummary, Form: form, MinPassphrase: backup.MinPassphrase,
		Configured: settings.BackupTo != "" && len(settings.BackupRecipients) > 0,
		Running:    slices.ContainsFunc(list.Items, func(b fsm.Backup) bool { return b.State == fsm.BackupWaiting || b.State == fsm.BackupRunning })}
	if list.Every != 0 {
		p.Interval = shortDuration(list.Every.Std().String())
	}
	list.Items, p.Pager = paged(list.Items, &url.URL{Path: "/settings/backups", RawQuery: v.URL.RawQuery})
	for _, b := range list.Items {
		p.Rows = append(p.Rows, backupRowOf(b))
	}
	if v.layout != nil { // the layout is nil when responding to a form submission
		p.Alerts = slices.DeleteFunc(slices.Clone(v.layout.health.Alerts), func(a api.Alert) bool { return !strings.HasPrefix(a.Kind, "backup_") })
	}
	page := view{name: "backups", title: "Backups", data: p}
	if p.Running {
		page.refresh = time.Second
	}
	return page, nil
}

func backupRowOf(b fsm.Backup) backupRow {
	switch {
	case b.State == fsm.BackupWhole && b.Missing > 0:
		return backupRow{b, "warning", "incomplete"}
	case b.State == fsm.BackupWhole && b.Lacks != "":
		return backupRow{b, "warning", "no volume data"}
	case b.State == fsm.BackupWhole:
		return backupRow{b, "ok", "complete"}
	case b.State == fsm.BackupFailed || b.State == fsm.BackupRunning:
		return backupRow{b, string(b.State), string(b.State)}
	}
	return backupRow{b, "pending", string(b.State)}
}

// generateBackupKey redisplays the backup settings with a new public key added to the recipients. Nothing is saved
// yet, so that backups are never encrypted with a key that the user did not receive.
func (v *request) generateBackupKey(group api.SettingGroup, now fsm.Settings) error {
	public, file, err := backup.NewKey(v.now)
	if err != nil {
		return err
	}
	form, err := v.submittedSettings(group, now)
	if err != nil {
		return err
	}
	for i, row := range form.Rows {
		if row.Text != row.Was && v.PostForm.Has("was."+row.Name) { // the user has yet to see anyone else's change of an edited field
			form.Rows[i].Was = v.submitted("was." + row.Name)
		}
		if row.Name == "backup_recipients" {
			form.Rows[i].Text = strings.TrimPrefix(row.Text+","+public, ",")
		}
	}
	lines := strings.Fields(file)
	form.Key = &backupKey{Private: lines[len(lines)-1], File: template.URL("data:application/octet-stream," + url.PathEscape(file))}
	page, err := v.showSettings(now, form)
	if err == nil {
		v.result = &page
	}
	return err
}

// downloadBackup creates a backup and streams it to the browser.
func (s *server) downloadBackup(w http.ResponseWriter, r *http.Request, v *request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxActionSize)
	if err := s.checkOrigin(r); err != nil {
		respondToForm(w, v, err)
	} else if err := v.streamBackup(w); err != nil {
		respondToForm(w, v, err)
	}
}

func (v *request) streamBackup(w http.ResponseWriter) error {
	if !v.ProtoAtLeast(1, 1) { // without chunked encoding, an aborted response looks complete
		return errs.New(errs.Invalid, "cannot download a backup through a proxy that uses HTTP/1.0: an interrupted download would look complete").
			WithHint("configure the proxy to use HTTP/1.1 (in nginx: proxy_http_version 1.1), or run kontiki backup")
	}
	if err := v.ParseForm(); err != nil {
		return errs.New(errs.Invalid, "cannot parse the form: %w", err)
	}
	in := api.Backup{Passphrase: v.PostForm.Get("passphrase"), Volumes: v.PostForm.Has("volumes")}
	if in.Passphrase != v.PostForm.Get("again") {
		return errs.New(errs.Invalid, "the passphrases do not match").WithField("again").WithHint("go back and enter the same passphrase twice")
	}
	a := v.server.client(v.Request, v.api.token)
	a.download = w
	_, _, err := a.Backup(v.Context(), in, io.Discard)
	if e := errs.From(err); e != nil && e.Field == "allow_incomplete" { // a download cannot show what it lacks
		flags := "--allow-incomplete"
		if in.Volumes {
			flags += " --volumes"
		}
		return e.WithHint("check the nodes and alerts, then retry. A backup without this content requires the CLI: kontiki backup %s cluster.age", flags)
	}
	return err
}
