package cmd

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestAddUpdateAndRemoveDatabase(t *testing.T) {
	env := respondingNode(t, func(r *http.Request) any {
		switch r.Method + " " + r.URL.Path {
		case "GET /api/projects/shop/databases":
			return api.Databases{Items: []api.Database{{Project: "shop", Service: "db", Engine: fsm.EnginePostgres, Attached: true, Variable: "DATABASE_URL"}, {Service: "cache"}}}
		case "GET /api/projects/shop":
			return fsm.Project{}
		case "POST /api/projects/shop/databases/plan":
			return api.DatabasePlan{Changes: []api.PlanChange{{Message: "restart service web"}}}
		}
		return errs.New(errs.Conflict, "received %s %s", r.Method, r.URL.Path)
	})
	for line, want := range map[string]string{
		"add shop postgres":              "received POST /api/projects/shop/databases\n",
		"add shop postgres --dry-run":    "- restart service web",
		"add shop postgres --yes":        "received POST /api/projects/shop/databases\n",
		"update shop --replicated -y":    "received PATCH /api/projects/shop/databases/-",
		"list shop":                      "DATABASE_URL",
		"update shop":                    "nothing to change",
		"update shop --replicated=false": "received PATCH /api/projects/shop/databases/-",
		"remove shop --yes":              "a service name is required",
		"remove shop cache --yes":        "not added with kontiki db add",
		"remove shop db":                 "add --yes",
		"remove shop db --yes":           "received POST /api/projects/shop/databases/db/remove",
	} {
		if _, out, problems := (cmdline{args: strings.Fields("db " + line), env: env}).run(t); !strings.Contains(out+problems, want) {
			t.Errorf("kontiki db %s: %q is not in\n%s%s", line, want, out, problems)
		}
	}
}

func TestRemoveSparesADatabaseThatWasReplacedDuringThePrompt(t *testing.T) {
	for second, want := range map[string]string{"v1": "received POST", "v2": "have changed since the prompt"} {
		var reads atomic.Int32
		env := respondingNode(t, func(r *http.Request) any {
			switch r.Method + " " + r.URL.Path {
			case "GET /api/projects/shop/databases":
				return api.Databases{Items: []api.Database{{Project: "shop", Service: "db", Attached: true, Volumes: []string{"db-data"}}}}
			case "GET /api/projects/shop":
				volume := fsm.VolumeRecord{Name: "db-data", ID: "v1"}
				if reads.Add(1) > 1 {
					volume.ID = second
				}
				return fsm.Project{Volumes: []fsm.VolumeRecord{volume}}
			}
			return errs.New(errs.Conflict, "received %s %s", r.Method, r.URL.Path)
		})
		if _, _, problems := (cmdline{args: strings.Fields("db remove shop db"), env: env, terminal: true, in: "y\n"}).run(t); !strings.Contains(problems, want) {
			t.Errorf("%q is not in\n%s", want, problems)
		}
	}
}
