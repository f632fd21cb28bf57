package httpapi_test

import (
	"bytes"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestAValueThatIsNotUTF8IsRefusedInsteadOfChanged(t *testing.T) {
	g := current(t, 1, nil)
	c, env := g.client(t, adminSecret, 0), map[string]string{"KEY": "a\xff"}
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	_, err := c.ChangeEnv(t.Context(), "shop", api.EnvChange{Set: env})
	wantCode(t, err, errs.Invalid)
	_, err = c.DeploySource(t.Context(), "shop", api.Deploy{Image: &fsm.Image{Reference: "shop"}, Spec: api.Spec{Env: env}})
	wantCode(t, err, errs.Invalid)
	_, err = c.DeployStream(t.Context(), "shop", api.Deploy{Spec: api.Spec{Env: env}}, bytes.NewReader(archive("")))
	wantCode(t, err, errs.Invalid)
}
