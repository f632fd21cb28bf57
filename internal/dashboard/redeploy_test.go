package dashboard_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

var deployAgain = regexp.MustCompile(`href="/deploy\?([^"]+)">(Deploy again|Redeploy)`)

// submitPlan opens the plan for a query and submits its form. It returns the plan's page and the queued deployment.
func (c *cluster) submitPlan(t *testing.T, token, query string) (string, *fsm.Deployment) {
	t.Helper()
	_, plan := c.get(t, "/deploy/plan?"+query)
	_, form, _ := strings.Cut(plan, `action="/deploy"`)
	var fields []formField
	for _, f := range hidden.FindAllStringSubmatch(form, -1) {
		fields = append(fields, formField{name: f[1], value: html.UnescapeString(f[2])})
	}
	if strings.Contains(query, "from=folder") {
		fields = append(fields, formField{"file", "site/index.html", "hello"})
	}
	res, body := c.post(t, token, "/deploy", fields...)
	return plan, c.created(t, res, body)
}

func TestDeployAgainKeepsEverySetting(t *testing.T) {
	for _, spec := range fsmtest.FullSpecs(t) {
		c := newCluster(t)
		c.useNewestLevel(t)
		token := c.tokenFor(t, fsm.Deployer)
		c.Must(t, fsm.ProjectCreate{Name: "shop"})
		c.Must(t, fsmtest.FullSpecPrerequisites("shop")...)
		spec.Replicas = fsm.ReplicasAll
		live := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Spec: spec,
			Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}}
		c.Must(t, live)
		c.run(t, live.ID)
		_, body := c.get(t, "/deployments/"+live.ID)
		link := deployAgain.FindStringSubmatch(body)
		if link == nil {
			t.Fatalf("no link to deploy again:\n%s", body)
		}
		again := html.UnescapeString(link[1])
		for _, query := range []string{again, "project=shop&from=folder", "project=shop&from=git&git=" + url.QueryEscape("https://git.example.org/shop.git")} {
			plan, d := c.submitPlan(t, token, query)
			if diff := cmp.Diff(spec, d.Spec); diff != "" {
				t.Errorf("%s (-want +got):\n%s", query, diff)
			}
			if strings.Contains(plan, "remove v") || strings.Contains(plan, "access") {
				t.Errorf("%s warns:\n%s", query, plan)
			}
			c.Must(t, fsm.DeploymentCancel{ID: d.ID})
		}
		plan, d := c.submitPlan(t, token, again+"&reset=true")
		if keys := d.Spec.ChangedKeys(fsm.DefaultSpec()); !slices.Equal(keys, []string{"port"}) || len(d.Spec.Env) > 0 {
			t.Errorf("after a reset it has %v and %v", keys, d.Spec.Env)
		}
		for _, warning := range []string{"unmount volume data", "remove variable DATABASE_URL", "the project will be public"} {
			if !strings.Contains(plan, warning) {
				t.Errorf("the plan of a reset lacks %q:\n%s", warning, plan)
			}
		}
	}
}

func TestProjectPageShowsThePlansOfRollbackAndEnvApply(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	c.image(t, "shop")
	c.Must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"DATABASE_URL": {Key: "k1", Box: []byte("sealed")}}})
	c.image(t, "shop")
	const warning = `<li class="warn"><span aria-hidden="true">!</span><bdi>remove variable DATABASE_URL</bdi>`
	if _, body := c.get(t, "/projects/shop?back=1"); !strings.Contains(body, warning) || !strings.Contains(body, "run deployment #3 on n1") {
		t.Errorf("the plan of the rollback is\n%s", body)
	}
	c.Must(t, fsm.ProjectEnv{Project: "shop", Unset: []string{"DATABASE_URL"}})
	if _, body := c.get(t, "/projects/shop"); !strings.Contains(body, warning) {
		t.Errorf("the plan of env apply is\n%s", body)
	}
}

func TestRedeployAppliesOnlyThePlanThatWasShown(t *testing.T) {
	const action = "/projects/shop/rollback"
	set := func(name string) fsm.ProjectEnv {
		return fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{name: {Key: "k1", Box: []byte("sealed")}}}
	}
	for _, page := range []string{"/projects/shop", "/projects/shop?back=live"} {
		c := newServicesCluster(t)
		c.Must(t, fsm.ProjectCreate{Name: "shop"}, set("DATABASE_URL"))
		c.image(t, "shop")
		open := func() url.Values {
			_, body := c.get(t, page)
			_, body, _ = strings.Cut(body, `action="`+action+`"`)
			body, _, _ = strings.Cut(body, "</form>")
			form := url.Values{}
			for _, f := range hidden.FindAllStringSubmatch(body, -1) {
				form.Set(f[1], f[2])
			}
			return form
		}
		wantConflict := func(when string, form url.Values) {
			t.Helper()
			if res, _ := c.postForm(t, c.signIn(t), action, form); res.StatusCode != http.StatusConflict {
				t.Fatalf("%s, %s: %s", page, when, res.Status)
			}
		}

		c.Must(t, set("A"))
		form := open()
		c.image(t, "shop")
		c.Must(t, fsm.ProjectEnv{Project: "shop", Unset: []string{"A"}})
		wantConflict("another deployment is live", form)

		form = open()
		c.Must(t, fsm.ProjectEnv{Project: "shop", Unset: []string{"DATABASE_URL"}})
		wantConflict("another variable is removed", form)

		form = open()
		res, body := c.postForm(t, c.signIn(t), action, form)
		wantRedirect(t, "the current plan", res, body, "/deployments/")
		id := c.inProgress(t, "shop").ID
		c.run(t, id)
		res, body = c.postForm(t, c.signIn(t), action, form)
		wantRedirect(t, "a retry", res, body, "/deployments/"+id)
	}
}

func TestRedeployOfServicesAcceptsAnUnchangedPlan(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, withReportJob(shopServices(1, 1)))
	sealed := fsm.Sealed{Key: "k1", Box: []byte("sealed")}
	c.Must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"A": sealed, "B": sealed, "C": sealed}})
	res, body := c.submit(t, c.signIn(t), "/projects/shop", "/projects/shop/rollback", nil)
	wantRedirect(t, "redeploy", res, body, "/deployments/")
}
