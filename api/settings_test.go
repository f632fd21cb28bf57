package api_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// names returns the JSON field names within a settings type.
func names(t reflect.Type, before string) []string {
	var out []string
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous:
		case f.Type.Kind() == reflect.Struct:
			out = append(out, names(f.Type, before+name+".")...)
		case f.Type.Kind() == reflect.Map:
			out = append(out, before+name+"."+string(fsm.PhaseBuilding))
		default:
			out = append(out, before+name)
		}
	}
	return out
}

func TestEverySettingIsExplainedAndCanBeTyped(t *testing.T) {
	for _, name := range names(reflect.TypeFor[fsm.Settings](), "") {
		if x, ok := api.SettingNamed(name); !ok || x.About == "" {
			t.Errorf("%s is not in the table of settings", name)
		}
	}
	changes, seen := map[string]any{}, map[string]bool{}
	for _, x := range api.AllSettings() {
		if seen[x.Name] {
			t.Errorf("%s is there twice", x.Name)
		}
		seen[x.Name] = true
		if x.OfPhase() && x.Default() == "" {
			continue // null unsets the value and is not a duration
		}
		if err := x.SettingsChange(changes, x.Default()); err != nil {
			t.Errorf("%s does not take its default %q: %v", x.Name, x.Default(), err)
		}
	}
	encoded, err := json.Marshal(changes)
	if err != nil {
		t.Fatal(err)
	}
	var made fsm.Settings
	if err := json.Unmarshal(encoded, &made); err != nil {
		t.Fatalf("%v in %s", err, encoded)
	}
	if err := made.Validate(fsm.LevelNewest); err != nil {
		t.Errorf("the defaults as they are typed are refused: %v", err)
	}
	texts, err := api.SettingTexts(made)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range api.AllSettings() {
		if texts[x.Name] != x.Default() {
			t.Errorf("%s=%q comes back as %q", x.Name, x.Default(), texts[x.Name])
		}
	}
}

func TestSettingErrorsNameTheExpectedValue(t *testing.T) {
	for name, texts := range map[string][]string{"keep": {"", "x", "1.5"}, "node_lost": {"", "5", "soon"}, "sources.local": {"", "maybe"}, "alerts.hold": {"5"}, "https_port": {"http"}} {
		x, _ := api.SettingNamed(name)
		for _, text := range texts {
			changes := map[string]any{}
			if err := x.SettingsChange(changes, text); errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != name || errs.From(err).Hint == "" || len(changes) > 0 {
				t.Errorf("%s=%q: %v, %v", name, text, err, changes)
			}
		}
	}
}
