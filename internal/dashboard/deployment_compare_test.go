package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestCompareDeployments(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level5})
	sealed := func(names ...string) map[string]fsm.Sealed {
		out := map[string]fsm.Sealed{}
		for _, n := range names {
			out[n] = fsm.Sealed{Key: "k", Box: []byte("b0x-" + n)}
		}
		return out
	}
	was, is := fsm.DefaultSpec(), fsm.DefaultSpec()
	was.Container.Port, is.Container.Port, is.Container.Resources.MilliCPU, is.Health.Path = 80, 8080, 1500, "/"+hostile
	is.Edge.Access.Users = map[string]string{"ops": "$2a$10$abcdefghijklmnopqrstuuJ0rXhYQ2ZrYc6q0vVq1Q9Jd8Ue6kq5e"}
	was.Env, is.Env, is.Domains = sealed("OLD", "BOTH"), sealed("NEW", "BOTH"), []string{"www.example.org"}
	var ids []string
	for i, spec := range []fsm.Spec{was, is} {
		id := fsm.NewID()
		c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceGit, Label: hostile,
			Git: &fsm.Git{URL: "https://git.example.org/shop.git", Ref: []string{"main", "next"}[i]}}})
		ids = append(ids, id)
	}
	path := "/deployments/" + ids[1] + "/compare"
	for _, at := range []string{path, path + "?with=" + ids[0]} {
		res, body := c.get(t, at)
		check(t, at, http.StatusOK, res, body)
		for name, two := range map[string][2]string{"ref": {"main", "next"}, "port": {"80", "8080"}, "resources.cpus": {"", "1.5"}, "access.users": {"", "ops"},
			"OLD": {"set", ""}, "NEW": {"", "set"}, "www.example.org": {"", "configured"}} {
			row := "<code>" + name + "</code></th>"
			for _, side := range two {
				if side == "" {
					row += `<td><span class="secondary">–</span></td>`
				} else {
					row += "<td><bdi>" + side + "</bdi></td>"
				}
			}
			if !strings.Contains(body, row) {
				t.Errorf("%s lacks %s:\n%s", at, row, body)
			}
		}
		for _, never := range []string{"<code>BOTH</code>", "<code>repository</code>", "<code>replicas</code>", "$2a$", "b0x"} {
			if strings.Contains(body, never) {
				t.Errorf("%s has %s", at, never)
			}
		}
	}
	other := c.deploy(t, "blog", "")
	for at, status := range map[string]int{path + "?with=" + other: http.StatusBadRequest, path + "?with=x": http.StatusNotFound, "/deployments/" + other + "/compare": http.StatusNotFound} {
		if res, _ := c.get(t, at); res.StatusCode != status {
			t.Errorf("%s: status %d, want %d", at, res.StatusCode, status)
		}
	}
}
