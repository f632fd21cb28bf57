package dashboard_test

import (
	"net/http"
	"net/url"
	"testing"

	"kontiki/fsm"
)

func TestTheRestoreFormKeepsOrReplacesVariables(t *testing.T) {
	for choice, want := range map[string]string{"": "new", "keep": "new", "replace": "old"} {
		c := newCluster(t)
		c.useNewestLevel(t)
		me, spec := c.signIn(t), fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		setPassword := func(value string) {
			res, body := c.submit(t, me, "/projects/shop", "/projects/shop/env", url.Values{"file": {"PASSWORD=" + value}})
			wantRedirect(t, "setting the password", res, body, "/projects/shop")
		}
		c.DeployImage(t, "shop", "n1", spec)
		setPassword("old")
		c.Must(t, fsm.ProjectDelete{Name: "shop"})
		c.image(t, "shop")
		setPassword("new")
		res, body := c.submit(t, me, "/trash", "/projects/shop/trash/"+c.State().Trash()[0].ID+"/restore", url.Values{"confirm": {"shop"}, "variables": {choice}})
		if choice == "" {
			check(t, "a restore without a choice", http.StatusConflict, res, body)
		} else {
			wantRedirect(t, choice, res, body, "/projects/shop")
		}
		if got, err := (sealer{}).OpenSecret(t.Context(), "env", c.State().Project("shop").Env["PASSWORD"]); err != nil || got != want {
			t.Errorf("with the choice %q, the password is %q (%v), want %q", choice, got, err, want)
		}
	}
}
