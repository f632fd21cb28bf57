package cmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// A typo or an unset shell variable causes a warning. Released scripts keep working, also on a terminal.
func TestAChangeThatLosesSomethingCausesAWarning(t *testing.T) {
	var writes atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			writes.Add(1)
		}
		if strings.HasSuffix(r.URL.Path, "/settings") {
			_ = json.NewEncoder(w).Encode(fsm.DefaultSettings())
		} else {
			env := api.EnvNames{Items: []api.EnvName{{Name: "KEY"}}, Deployment: []api.EnvName{{Name: "OWN"}}}
			if r.Method != http.MethodGet && strings.Contains(r.URL.Path, "/scripted/") {
				env.Warnings = []string{"the commands keep their value"}
			}
			_ = json.NewEncoder(w).Encode(env)
		}
	}))
	defer node.Close()
	for line, warning := range map[string]string{
		"settings set keep=1": "keep is lowered from 5 to 1", "settings set keep=10": "", "settings set keep=1 builds=0": "",
		"env set shop KEY=": "an empty value replaces KEY", "env set shop KEY=new OTHER=": "", "env set scripted KEY=new": "the commands keep their value",
		"env unset shop KEY -y": "", "env unset shop KYE -y": "KYE is not set", "env unset shop OWN -y": "OWN is not removed",
	} {
		writes.Store(0)
		code, _, messages := cmdline{args: strings.Fields(line), env: map[string]string{"KONTIKI_SERVER": node.URL, "KONTIKI_TOKEN": "x"}, terminal: true, in: "n\n"}.run(t)
		if code != cli.ExitOK || writes.Load() == 0 || !strings.Contains(messages, warning) || strings.Contains(messages, "warning") != (warning != "") {
			t.Errorf("%s: exit code %d after %d writes:\n%s", line, code, writes.Load(), messages)
		}
	}
}

func TestAnEmptyLimitCausesAWarning(t *testing.T) {
	k := &fakeCluster{t: t}
	environment := k.env()
	for line, warns := range map[string]bool{
		"token create ci --role operator --project=": true, "token create ci --role=": true, "token create ci --action=": true, "token create ci --expires=": true,
		"user add ann --role admin --project=": true, "user set ann --role admin --project=": true, "sso map staff --role admin --project=": true,
		"run shop --deployment= -- true": true, "exec shop --deployment= -- true": true, "token create ci --role operator --project shop": false,
	} {
		if _, _, messages := (cmdline{args: strings.Fields(line), env: environment}).run(t); strings.Contains(messages, "is empty and is ignored") != warns {
			t.Errorf("%s:\n%s", line, messages)
		}
	}
}
