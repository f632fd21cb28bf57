package dashboard

import (
	"net/http"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// settingsPart is the form for one group of settings.
type settingsPart struct {
	api.SettingGroup
	Rows    []settingRow
	Problem *errs.Error // an error that belongs to no row
}

// settingRow is one field of a settings form.
type settingRow struct {
	api.Setting
	Was     string      // value when the form was rendered
	Text    string      // current value of the field
	Problem *errs.Error // why the value was rejected
}

// Options returns the allowed values, or nil for free text.
func (r settingRow) Options() []string {
	if r.Kind() == api.KindSwitch {
		return []string{"true", "false"}
	}
	return r.Choices()
}

// Long reports whether the setting needs a multi-line field.
func (r settingRow) Long() bool { return r.Name == "acme_ca" }

// settingsActions registers the forms of the settings pages.
func (s *server) settingsActions() {
	s.handleForm("POST /settings/{group}", changeSettings)
	s.handleForm("POST /settings/credentials", storeCredential)
	s.handleForm("POST /settings/credentials/remove", removeCredential)
	s.handleForm("POST /settings/upgrade", finishUpgrade)
	s.handleForm("POST /certificates", storeCertificate)
	s.handleForm("POST /certificates/remove", removeCertificate)
}

func settings(v *request) (view, error) { return v.showSettings(v.layout.settings, nil) }

// showSettings shows all settings. change, if not nil, can override the fields.
func (v *request) showSettings(now fsm.Settings, change func(*settingsPart)) (view, error) {
	texts, err := shownSettings(now)
	if err != nil {
		return view{}, err
	}
	var parts []settingsPart
	for _, g := range api.SettingGroups {
		p := settingsPart{SettingGroup: g}
		for _, x := range g.Settings {
			p.Rows = append(p.Rows, settingRow{Setting: x, Was: texts[x.Name], Text: texts[x.Name]})
		}
		if change != nil {
			change(&p)
		}
		parts = append(parts, p)
	}
	return view{name: "settings", title: "Settings", data: parts}, nil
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

// abbreviate drops zero units from a duration: 5m, not 5m0s.
func abbreviate(x api.Setting, text string) string {
	if x.Kind() != api.KindDuration {
		return text
	}
	if short, is := strings.CutSuffix(text, "m0s"); is {
		text = short + "m"
	}
	if short, is := strings.CutSuffix(text, "h0m"); is {
		text = short + "h"
	}
	return text
}

// Usual returns the setting's default, or "".
func (r settingRow) Usual() string { return abbreviate(r.Setting, r.Default()) }

// changeSettings saves only the fields of a group that the user edited. If someone else changed the same setting in the
// meantime, the user must resubmit.
func changeSettings(v *request) (string, error) {
	i := slices.IndexFunc(api.SettingGroups, func(g api.SettingGroup) bool { return g.Name == v.PathValue("group") })
	if i < 0 {
		return "", errs.New(errs.NotFound, "settings group %q not found", errs.Clip(v.PathValue("group")))
	}
	group := api.SettingGroups[i]
	var settings fsm.Settings
	if err := v.api.get("/api/cluster/settings", nil, &settings); err != nil {
		return "", err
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
			problems[x.Name] = errs.New(errs.Conflict, "someone else changed this setting to %q", errs.Clip(now[x.Name])).WithHint("save again to overwrite it")
		default:
			if err := x.SettingsChange(changes, submitted); err != nil {
				problems[x.Name] = errs.From(err)
			}
		}
	}
	if len(problems) == 0 && len(changes) > 0 {
		if err := v.api.send(http.MethodPatch, "/api/cluster/settings", nil, changes, nil); err != nil {
			e := errs.From(err)
			problems[e.Field] = e
		}
	}
	if len(problems) == 0 {
		return "/settings", nil
	}
	return "", v.redisplaySettings(group, settings, problems)
}

// submitted returns a field's trimmed value, with CRLF converted to LF.
func (v *request) submitted(name string) string {
	return strings.TrimSpace(strings.ReplaceAll(v.PostForm.Get(name), "\r\n", "\n"))
}

// redisplaySettings shows the form with the submitted values and their errors, and returns the error that sets the response
// status.
func (v *request) redisplaySettings(group api.SettingGroup, now fsm.Settings, problems map[string]*errs.Error) error {
	var first *errs.Error
	page, err := v.showSettings(now, func(p *settingsPart) {
		if p.Name != group.Name {
			return
		}
		for i, row := range p.Rows {
			if v.PostForm.Has(row.Name) {
				p.Rows[i].Text = v.submitted(row.Name)
			}
			if e := problems[row.Name]; e != nil {
				p.Rows[i].Problem = e
				delete(problems, row.Name)
				first = e
			}
		}
		for _, e := range problems { // at most one: the API reports only the first error
			p.Problem, first = e, e
		}
	})
	if err != nil {
		return err
	}
	v.result = &page
	return first
}
