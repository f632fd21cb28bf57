package dashboard_test

import (
	"html"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm/fsmtest"
)

func TestDeployPastedComposeFile(t *testing.T) {
	const file = "# " + hostile + "\r\nservices:\r\n  web:\r\n    image: nginx:${TAG}\r\n    ports: [\"80:80\"]\r\n    environment:\r\n      A: ${DB_PASSWORD:?}\r\n      B: ${OPTIONAL}\r\n      C: ${MODE:-prod}\r\n" +
		"      D: ${SERVICE_PASSWORD_DB}\r\n      BARE:\r\n"
	for _, preview := range []string{"", "true"} {
		c := newServicesCluster(t)
		res, plan := c.post(t, fsmtest.Secret, "/deploy/plan", formField{name: "project", value: "shop"}, formField{name: "from", value: "compose"},
			formField{name: "content", value: file}, formField{name: "preview", value: preview})
		check(t, "the plan", http.StatusOK, res, plan)
		wantText(t, "the plan", plan, `name="var.DB_PASSWORD" type="password" autocomplete="new-password" required`, `name="var.OPTIONAL"`, `name="var.TAG"`, `name="var.BARE"`)
		wantNoText(t, "the plan", plan, "var.MODE", "var.SERVICE_PASSWORD_DB", "content=services", "&amp;content=", "?content=")
		if c.State().Project("shop") != nil {
			t.Fatal("the plan created the project")
		}
		fields := []formField{{name: "var.DB_PASSWORD", value: "pa$$ word"}, {name: "var.TAG", value: "1.27"}, {name: "var.OPTIONAL"}}
		_, form, _ := strings.Cut(plan, `action="/deploy"`)
		for _, f := range hidden.FindAllStringSubmatch(form, -1) {
			fields = append(fields, formField{name: f[1], value: html.UnescapeString(f[2])})
		}
		res, body := c.post(t, fsmtest.Secret, "/deploy", fields...)
		d := c.created(t, res, body)
		res, body = c.post(t, fsmtest.Secret, "/deploy", fields...)
		if again := c.created(t, res, body); again.ID != d.ID {
			t.Errorf("submitting the form again created #%d", again.Number)
		}
		if got := slices.Sorted(maps.Keys(d.Spec.Env)); !slices.Equal(got, []string{"DB_PASSWORD", "TAG"}) {
			t.Errorf("the deployment has the variables %v", got)
		}
		if saved := len(c.State().Project("shop").Env) > 0; saved == d.Preview {
			t.Errorf("preview: %t, but variables saved in the project: %t", d.Preview, saved)
		}
	}
}

func TestInvalidPastedComposeFile(t *testing.T) {
	c := newServicesCluster(t)
	for content, want := range map[string]string{
		" \n":                                 "compose file is required",
		"services:\n  web:\n    imag: a\n":    "compose.yaml:3",
		"services:\n  web:\n    build: .\n":   "Dockerfile",
		"services: [" + hostile:               "compose.yaml",
		strings.Repeat("# comment\n", 30_000): "larger than 256 KiB",
	} {
		res, body := c.post(t, fsmtest.Secret, "/deploy/plan", formField{name: "project", value: "shop"}, formField{name: "from", value: "compose"}, formField{name: "content", value: content})
		if res.StatusCode/100 != 4 {
			t.Errorf("%.40q: status %d", content, res.StatusCode)
		}
		wantText(t, want, shown(t, want, body), want)
	}
}
