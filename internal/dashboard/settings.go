package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// settingsPart is the settings of one subject, as a form.
type settingsPart struct {
	api.SettingGroup
	Rows    []settingRow
	Problem *errs.Error // that no row has
}

// settingRow is a setting as it is typed.
type settingRow struct {
	api.Setting
	Was     string      // what the form was made with
	Text    string      // what is in the field now
	Problem *errs.Error // why it was refused
}

// Options are what the setting may be, nil when that is text.
func (r settingRow) Options() []string {
	if r.Kind() == api.KindSwitch {
		return []string{"true", "false"}
	}
	return r.Choices()
}

// Long says that the setting takes several lines.
func (r settingRow) Long() bool { return r.Name == "acme_ca" }

// settingsActions registers what changes the settings and what belongs to them.
func (s *site) settingsActions() {
	s.act("POST /settings/{group}", changeSettings)
	s.act("POST /settings/credentials", storeCredential)
	s.act("POST /settings/credentials/remove", removeCredential)
	s.act("POST /settings/upgrade", finishUpgrade)
	s.act("POST /certificates", storeCertificate)
	s.act("POST /certificates/remove", removeCertificate)
}

func settings(v *visit) (view, error) { return v.showSettings(v.around.settings, nil) }

// showSettings shows all settings; change may put something else into the fields.
func (v *visit) showSettings(now fsm.Settings, change func(*settingsPart)) (view, error) {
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

// shownSettings gives the settings as they are typed.
func shownSettings(s fsm.Settings) (map[string]string, error) {
	texts, err := api.SettingTexts(s)
	if err != nil {
		return nil, err
	}
	for _, x := range api.AllSettings() {
		texts[x.Name] = brief(x, texts[x.Name])
	}
	return texts, nil
}

// brief writes a duration without the units that it has none of: 5m, not 5m0s.
func brief(x api.Setting, text string) string {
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

// Usual is the setting's value in a fresh cluster, "" for none.
func (r settingRow) Usual() string { return brief(r.Setting, r.Default()) }

// changeSettings changes those of a group that somebody has typed another value for. The others stay as they are now, whoever has changed
// them; when somebody has changed the same one since, it is asked again.
func changeSettings(v *visit) (string, error) {
	i := slices.IndexFunc(api.SettingGroups, func(g api.SettingGroup) bool { return g.Name == v.PathValue("group") })
	if i < 0 {
		return "", errs.New(errs.NotFound, "there are no settings of %q", errs.Clip(v.PathValue("group")))
	}
	group := api.SettingGroups[i]
	var settings fsm.Settings
	if err := v.ask.get("/api/cluster/settings", nil, &settings); err != nil {
		return "", err
	}
	now, err := shownSettings(settings)
	if err != nil {
		return "", err
	}
	changes, problems := map[string]any{}, map[string]*errs.Error{}
	for _, x := range group.Settings {
		typed, was := v.typed(x.Name), strings.ReplaceAll(v.PostForm.Get("was."+x.Name), "\r\n", "\n")
		switch {
		case !v.PostForm.Has(x.Name) || typed == strings.TrimSpace(was) || typed == strings.TrimSpace(now[x.Name]):
		case now[x.Name] != was:
			problems[x.Name] = errs.New(errs.Conflict, "somebody has changed it to %q meanwhile", errs.Clip(now[x.Name])).WithHint("send it again to have yours")
		default:
			if err := x.SettingsChange(changes, typed); err != nil {
				problems[x.Name] = errs.From(err)
			}
		}
	}
	if len(problems) == 0 && len(changes) > 0 {
		if err := v.ask.send(http.MethodPatch, "/api/cluster/settings", nil, changes, nil); err != nil {
			e := errs.From(err)
			problems[e.Field] = e
		}
	}
	if len(problems) == 0 {
		return "/settings", nil
	}
	return "", v.settingsAgain(group, settings, problems)
}

// typed gives what somebody has typed, without the line ends that forms have.
func (v *visit) typed(name string) string {
	return strings.TrimSpace(strings.ReplaceAll(v.PostForm.Get(name), "\r\n", "\n"))
}

// settingsAgain shows the settings with what was typed and what is wrong with it, and gives the error that the answer is.
func (v *visit) settingsAgain(group api.SettingGroup, now fsm.Settings, problems map[string]*errs.Error) error {
	var first *errs.Error
	again, err := v.showSettings(now, func(p *settingsPart) {
		if p.Name != group.Name {
			return
		}
		for i, row := range p.Rows {
			if v.PostForm.Has(row.Name) {
				p.Rows[i].Text = v.typed(row.Name)
			}
			if e := problems[row.Name]; e != nil {
				p.Rows[i].Problem = e
				delete(problems, row.Name)
				first = e
			}
		}
		for _, e := range problems { // at most one: the API refuses with the first
			p.Problem, first = e, e
		}
	})
	if err != nil {
		return err
	}
	v.shows = &again
	return first
}

// credentials is the page of what the cluster shows to other servers.
func credentials(v *visit) (view, error) {
	if lacks := v.around.Lacks("GET /api/credentials", ""); lacks != "" {
		return view{}, errs.New(errs.Forbidden, "credentials are shown to the role %s", lacks).WithHint("ask somebody who has it")
	}
	found, err := all[fsm.Credential](v.ask, "/api/credentials", nil)
	if err != nil {
		return view{}, err
	}
	return view{name: "credentials", title: "Credentials", data: found}, nil
}

func storeCredential(v *visit) (string, error) {
	in := api.CredentialSet{Kind: fsm.CredentialKind(v.PostForm.Get("kind")), Server: strings.TrimSpace(v.PostForm.Get("server")), Username: strings.TrimSpace(v.PostForm.Get("username")),
		Secret: strings.ReplaceAll(v.PostForm.Get("secret"), "\r\n", "\n"), KnownHosts: strings.ReplaceAll(v.PostForm.Get("known_hosts"), "\r\n", "\n"),
		Projects: strings.FieldsFunc(v.PostForm.Get("projects"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })}
	if in.Kind != fsm.CredentialSSH {
		in.Secret = strings.TrimRight(in.Secret, "\n")
	}
	name := strings.TrimSpace(v.PostForm.Get("name"))
	if name == "" {
		return "", errs.New(errs.Invalid, "the credential has no name").WithField("name").WithHint("give one, such as registry")
	}
	return "/settings/credentials", v.ask.send(http.MethodPut, "/api/credentials/"+url.PathEscape(name), nil, in, nil)
}

func removeCredential(v *visit) (string, error) {
	name := v.PostForm.Get("name")
	if name == "" {
		return "", errs.New(errs.Invalid, "no credential is named").WithField("name").WithHint("choose one")
	}
	return "/settings/credentials", v.ask.send(http.MethodDelete, "/api/credentials/"+url.PathEscape(name), nil, nil, nil)
}

// upgrade is the page of the nodes' versions.
func upgrade(v *visit) (view, error) {
	var up api.Upgrade
	if err := v.ask.get("/api/cluster/upgrade", nil, &up); err != nil {
		return view{}, err
	}
	return view{name: "upgrade", title: "Upgrade", data: up}, nil
}

func finishUpgrade(v *visit) (string, error) {
	return "/settings/upgrade", v.ask.send(http.MethodPost, "/api/cluster/upgrade", nil, nil, nil)
}
