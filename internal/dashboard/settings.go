package dashboard

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

// settingsRoute is the route that saves settings.
const settingsRoute = "PATCH /api/cluster/settings"

// settingsPart is the form for one group of settings.
type settingsPart struct {
	api.SettingGroup
	Rows    []settingRow
	Problem *errs.Error // an error that belongs to no row
	Saved   bool
	Key     *backupKey // a backup key that was just generated
}

// Intro describes the group.
func (p settingsPart) Intro() string { return groupIntros[p.Name] }

// Accept identifies the warning that the form shows, so that saving it again confirms that warning and no other.
func (p settingsPart) Accept() string {
	if p.Problem == nil || p.Problem.Field != "accept" {
		return ""
	}
	return fingerprint(p.Problem.Message)
}

// Section returns the advanced rows, or the others.
func (p settingsPart) Section(advanced bool) []settingRow {
	return slices.DeleteFunc(slices.Clone(p.Rows), func(r settingRow) bool { return r.text.advanced != advanced })
}

// Expanded reports whether an advanced row has an error or was edited, and must be visible.
func (p settingsPart) Expanded() bool {
	return slices.ContainsFunc(p.Section(true), func(r settingRow) bool { return r.Problem != nil || r.Text != r.Was })
}

// Groups returns the groups that the navigation lists. Backups have their own tab.
func (settingsPart) Groups() []api.SettingGroup {
	return slices.DeleteFunc(slices.Clone(api.SettingGroups), func(g api.SettingGroup) bool { return g.Name == backupsGroup })
}

// settingRow is one field of a settings form.
type settingRow struct {
	api.Setting
	text    settingText
	Was     string      // value when the form was rendered
	Text    string      // current value of the field
	Problem *errs.Error // why the value was rejected
}

// Label returns the field's label.
func (r settingRow) Label() string { return r.text.label }

// Help returns the field's description, or "".
func (r settingRow) Help() string { return r.text.help }

// Example returns the field's placeholder, or "".
func (r settingRow) Example() string { return r.text.example }

// Options returns the allowed values, or nil for free text. Each choice's URL field holds the value.
func (r settingRow) Options() (out []choice) {
	values := r.Choices()
	if r.Kind() == api.KindSwitch {
		values = []string{"false", "true"} // an unset switch shows the first option
	}
	for _, value := range values {
		out = append(out, choice{Name: cmp.Or(optionLabels[value], value), URL: value, Selected: value == r.Text})
	}
	return out
}

// Long reports whether the setting needs a multi-line field.
func (r settingRow) Long() bool { return r.Name == "acme_ca" }

// settingsActions registers the forms of the settings pages.
func (s *server) settingsActions() {
	s.pages.HandleFunc("GET /settings/{group}", s.page(settings))
	s.backupPages()
	s.handleForm("POST /settings/{group}", changeSettings)
	s.handleForm("POST /settings/credentials", storeCredential)
	s.handleForm("POST /settings/credentials/remove", removeCredential)
	s.handleForm("POST /settings/upgrade", finishUpgrade)
	s.handleForm("POST /certificates", storeCertificate)
	s.handleForm("POST /certificates/remove", removeCertificate)
}

// settings shows the group of settings that the path names, or the first one.
func settings(v *request) (view, error) {
	group, err := settingGroup(cmp.Or(v.PathValue("group"), api.SettingGroups[0].Name))
	if err != nil {
		return view{}, err
	}
	form, err := settingsForm(group, v.layout.settings)
	if err != nil {
		return view{}, err
	}
	form.Saved = v.URL.Query().Has("saved")
	return v.showSettings(v.layout.settings, form)
}

func settingGroup(name string) (api.SettingGroup, error) {
	i := slices.IndexFunc(api.SettingGroups, func(g api.SettingGroup) bool { return g.Name == name })
	if i < 0 {
		return api.SettingGroup{}, errs.New(errs.NotFound, "settings group %q not found", errs.Clip(name))
	}
	return api.SettingGroups[i], nil
}

// settingsForm returns a group's form with the current values.
func settingsForm(group api.SettingGroup, now fsm.Settings) (settingsPart, error) {
	texts, err := shownSettings(now)
	p := settingsPart{SettingGroup: group}
	for _, x := range group.Settings {
		p.Rows = append(p.Rows, settingRow{Setting: x, text: textOf(x.Name, x.About), Was: texts[x.Name], Text: texts[x.Name]})
	}
	return p, err
}

// showSettings returns the page that contains a form.
func (v *request) showSettings(now fsm.Settings, form settingsPart) (view, error) {
	if form.Name == backupsGroup {
		return v.showBackups(now, form)
	}
	return view{name: "settings", title: form.Title + " · Settings", data: form}, nil
}

// shownSettings returns the settings as form text.
func shownSettings(s fsm.Settings) (map[string]string, error) {
	texts, err := api.SettingTexts(s)
	if err != nil {
		return nil, err
	}
	for _, x := range api.AllSettings() {
		texts[x.Name] = abbreviate(x, texts[x.Name])
	}
	return texts, nil
}

// abbreviate returns the shortest text for a setting's value that parses to the same value.
func abbreviate(x api.Setting, text string) string {
	switch {
	case x.Kind() == api.KindDuration:
		return shortDuration(text)
	case x.Kind() == api.KindSwitch:
		return cmp.Or(text, "false")
	case x.Name == "sources.limit" || strings.HasSuffix(x.Name, "_bytes"):
		n, _ := strconv.ParseInt(text, 10, 64) // 0 if unset
		if n > 0 && n%(1<<30) == 0 {
			return strconv.FormatInt(n>>30, 10) + "GiB"
		} else if n > 0 && n%(1<<20) == 0 {
			return strconv.FormatInt(n>>20, 10) + "MiB"
		}
	}
	return text
}

// shortDuration drops zero units from a duration: 5m, not 5m0s.
func shortDuration(text string) string {
	if short, is := strings.CutSuffix(text, "m0s"); is {
		text = short + "m"
	}
	if short, is := strings.CutSuffix(text, "h0m"); is {
		text = short + "h"
	}
	return text
}

// Usual returns the setting's default if the field has a different value, and otherwise "".
func (r settingRow) Usual() string {
	if usual := abbreviate(r.Setting, r.Default()); usual != r.Text {
		return cmp.Or(optionLabels[usual], usual)
	}
	return ""
}

// changeSettings saves only the fields of a group that the user edited. If someone else changed the same setting in the
// meantime, the user must resubmit.
func changeSettings(v *request) (string, error) {
	group, err := settingGroup(v.PathValue("group"))
	if err != nil {
		return "", err
	}
	settings, err := v.api.Settings(v.Context())
	if err != nil {
		return "", err
	}
	if group.Name == backupsGroup && v.PostForm.Has("generate") {
		return "", v.generateBackupKey(group, settings)
	}
	now, err := shownSettings(settings)
	if err != nil {
		return "", err
	}
	changes, problems := map[string]any{}, map[string]*errs.Error{}
	for _, x := range group.Settings {
		submitted, was := v.submitted(x.Name), strings.ReplaceAll(v.PostForm.Get("was."+x.Name), "\r\n", "\n")
		switch {
		case !v.PostForm.Has(x.Name) || submitted == strings.TrimSpace(was) || submitted == strings.TrimSpace(now[x.Name]):
		case now[x.Name] != was:
			problems[x.Name] = errs.New(errs.Conflict, "someone else changed this setting to %q", errs.Clip(now[x.Name])).WithHint("save again to overwrite their change")
		default:
			if err := x.SettingsChange(changes, submitted); err != nil {
				problems[x.Name] = errs.From(err)
			}
		}
	}
	if losses := plantext.SettingsLosses(settings, changes); len(problems) == 0 && len(losses) > 0 {
		warning := errs.New(errs.Conflict, "this change is not saved yet: %s", strings.Join(losses, "; ")).WithField("accept").WithHint("save again to confirm it")
		if v.PostForm.Get("accept") != fingerprint(warning.Message) {
			problems[warning.Field] = warning
		}
	}
	if len(problems) == 0 && len(changes) > 0 {
		if _, err := v.api.UpdateSettings(v.Context(), changes); err != nil {
			e := errs.From(err)
			problems[e.Field] = e
		}
	}
	if len(problems) == 0 {
		return "/settings/" + group.Name + "?saved", nil
	}
	return "", v.redisplaySettings(group, settings, problems)
}

// submitted returns a field's trimmed value, with CRLF converted to LF.
func (v *request) submitted(name string) string {
	return strings.TrimSpace(strings.ReplaceAll(v.PostForm.Get(name), "\r\n", "\n"))
}

// submittedSettings returns a group's form with the submitted values. A field that the user did not edit shows the current
// value.
func (v *request) submittedSettings(group api.SettingGroup, now fsm.Settings) (settingsPart, error) {
	form, err := settingsForm(group, now)
	for i, row := range form.Rows {
		if v.PostForm.Has(row.Name) && v.submitted(row.Name) != v.submitted("was."+row.Name) {
			form.Rows[i].Text = v.submitted(row.Name)
		}
	}
	return form, err
}

// redisplaySettings shows the form with the submitted values and their errors, and returns the error that sets the response
// status.
func (v *request) redisplaySettings(group api.SettingGroup, now fsm.Settings, problems map[string]*errs.Error) error {
	form, err := v.submittedSettings(group, now)
	if err != nil {
		return err
	}
	var first *errs.Error
	for i, row := range form.Rows {
		if e := problems[row.Name]; e != nil {
			form.Rows[i].Problem, first = e, e
			delete(problems, row.Name)
		}
	}
	for _, e := range problems { // at most one: the API reports only the first error
		form.Problem, first = e, e
	}
	page, err := v.showSettings(now, form)
	if err != nil {
		return err
	}
	v.result = &page
	return first
}
