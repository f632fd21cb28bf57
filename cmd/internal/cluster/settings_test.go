package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func TestSettingChanges(t *testing.T) {
	changes, err := settingChanges([]string{"keep=9", "queue=all", "deadlines.building=45m", "deadlines.copying_files=", "stuck_phases.building=", "sources.local=true", "alerts.disk_low=5", "alerts.hold="})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"keep": "9", "queue": "all"}
	for name, text := range want {
		if got, ok := changes[name]; !ok || text != fmt.Sprint(got) {
			t.Errorf("%s is %v, want %s", name, got, text)
		}
	}
	for group, want := range map[string]string{"deadlines": `{"building":"45m0s","copying_files":null}`, "stuck_phases": `{"building":null}`, "sources": `{"local":true}`, "alerts": `{"disk_low":5,"hold":"0s"}`} {
		if sent, err := json.Marshal(changes[group]); err != nil || string(sent) != want {
			t.Errorf("%s are sent as %s, %v", group, sent, err)
		}
	}
	for _, bad := range []string{"keep", "=1", "kep=1", "deadlines.nothing=1m"} {
		if _, err := settingChanges([]string{bad}); cli.ExitCode(err) != cli.ExitUsage {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// Durations need a unit, which the hint names; 0 needs none.
func TestDurationSettingsRequireAUnit(t *testing.T) {
	for _, name := range []string{"node_lost", "deadlines.building", "stuck_phases.building"} {
		if _, err := settingChanges([]string{name + "=5"}); cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), "such as 5s, 5m or 5h") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := settingChanges([]string{"node_lost=soon"}); cli.ExitCode(err) != cli.ExitUsage {
		t.Error(err)
	}
	if changes, err := settingChanges([]string{"keep_logs=0"}); err != nil || changes["keep_logs"] != "0s" {
		t.Errorf("%v, %v", changes, err)
	}
}

func TestSettingOfTheWrongTypeIsRejectedWithAHint(t *testing.T) {
	for arg, want := range map[string]string{"keep=abc": `keep: "abc" is not a whole number`, "keep=": "whole number", "keep=1.5": "whole number", "sources.local=maybe": "use true or false"} {
		if _, err := settingChanges([]string{arg}); cli.ExitCode(err) != cli.ExitFailed || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", arg, err)
		}
	}
	if changes, err := settingChanges([]string{"base_domain=1"}); err != nil || changes["base_domain"] != "1" {
		t.Errorf("a text of digits: %v, %v", changes, err)
	}
}

func TestBaseDomainMustDifferFromAPIDomain(t *testing.T) {
	old := fsm.DefaultSettings()
	old.APIDomain = "shop.example.org"
	for _, args := range [][]string{{"base_domain=shop.example.org"}, {"base_domain=example.org", "api_domain=example.org"}} {
		changes, err := settingChanges(args)
		if err == nil {
			err = checkHosts(old, changes)
		}
		if cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), "base_domain and api_domain cannot both be set to ") {
			t.Errorf("%v: %v", args, err)
		}
	}
	for _, changes := range []map[string]any{{"keep": 1}, {"base_domain": "shop.example.org", "api_domain": ""}, {"base_domain": "example.org"}} {
		if err := checkHosts(old, changes); err != nil {
			t.Errorf("%v: %v", changes, err)
		}
	}
}
