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
	"kontiki/errs"
	"kontiki/fsm"
)

func TestOnlyTheConfirmedPlanIsDeployed(t *testing.T) {
	var changed, deployed atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		live := "D1"
		if changed.Load() {
			live = "D2"
		}
		var in api.Rollback
		_ = json.NewDecoder(r.Body).Decode(&in) // a GET has no body
		var out any = fsm.Deployment{ID: "D3"}
		switch {
		case r.Method == http.MethodGet, strings.HasSuffix(r.URL.Path, "/plan"):
			out = api.RollbackPlan{Digest: live, Project: "shop", Compared: true, Replaces: &api.PlanDeployment{ID: live}, Changes: []api.PlanChange{{Action: api.PlanRemove}}}
			changed.CompareAndSwap(false, r.Header.Get("Authorization") == "Bearer script")
		case in.PlanDigest != "" && in.PlanDigest != live:
			w.WriteHeader(http.StatusConflict)
			out = api.ErrorBody{Error: api.Error{Error: *errs.New(errs.Conflict, "changed").WithField("plan_digest")}}
		default:
			deployed.Store(true)
		}
		_ = json.NewEncoder(w).Encode(out) // the client reports a failure
	}))
	defer node.Close()
	for _, command := range []string{"rollback shop", "env apply shop", "promote staging shop", "deploy --image nginx --port 80 --project shop"} {
		for _, tt := range []struct {
			token, flags string // for the token "script", the project changes right after the plan
			atPrompt     bool   // whether it changes while the prompt is open
		}{{"user", "", false}, {"user", "", true}, {"script", " --yes", false}} {
			changed.Store(false)
			deployed.Store(false)
			env := map[string]string{"KONTIKI_SERVER": node.URL, "KONTIKI_TOKEN": tt.token}
			code, messages := runAtPrompt(t.Context(), t, env, command+" --detach"+tt.flags, func() { changed.Store(tt.atPrompt) })
			refused := code == cli.ExitFailed && strings.Contains(messages, "review the new plan")
			if refused != tt.atPrompt || deployed.Load() == tt.atPrompt {
				t.Errorf("%s %+v: exit code %d, deployed: %t\n%s", command, tt, code, deployed.Load(), messages)
			}
		}
	}
}
