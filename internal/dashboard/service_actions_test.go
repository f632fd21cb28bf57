package dashboard_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// inProgress returns the project's newest deployment, and fails if it has finished.
func (c *cluster) inProgress(t *testing.T, project string) *fsm.Deployment {
	t.Helper()
	for d := range c.State().DeploymentsOf(project, 0) {
		if !d.IsChild() && !d.Status.Terminal() {
			return d
		}
	}
	t.Fatalf("project %s has no deployment in progress", project)
	return nil
}

func TestRestartStopAndStartButtons(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	const page = "/projects/shop"
	deployer := c.cookie(t, c.tokenFor(t, fsm.Deployer))
	for _, other := range []*http.Cookie{c.cookie(t, c.tokenFor(t, fsm.Viewer)), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}}, fsm.Grant{Role: fsm.Deployer, Projects: []string{"blog"}})} {
		wantNoText(t, "a viewer", c.text(t, other, page), "Restart shop?", "Stop web?", "Replicas of web")
		for _, action := range []string{"/restart", "/stop", "/start", "/services"} {
			res, body := c.postForm(t, other, page+action, url.Values{"service": {"web"}, "replicas": {"3"}})
			check(t, action, http.StatusForbidden, res, body)
		}
	}
	wantText(t, page, c.text(t, deployer, page), "Restart web? Its containers are replaced without downtime.", "Restart db? Containers with volumes stop",
		"files outside them are deleted")

	res, body := c.submit(t, deployer, page, page+"/restart", url.Values{"service": {"web"}})
	wantRedirect(t, "restart", res, body, page)
	shown := c.text(t, deployer, page)
	wantText(t, "during a restart", shown, "restart web")
	wantNoText(t, "during a restart", shown, "Stop shop?")
	c.Must(t, fsm.DeploymentCancel{ID: c.inProgress(t, "shop").ID})

	res, body = c.submit(t, deployer, page, page+"/stop", nil)
	wantRedirect(t, "stop", res, body, page)
	shown = c.text(t, deployer, page)
	wantText(t, "a stopped project", shown, "shop stopped", "web stopping Logs Start")
	wantNoText(t, "a stopped project", shown, "Restart shop?", "No node is serving")
	res, body = c.submit(t, deployer, page, page+"/start", nil)
	wantRedirect(t, "start", res, body, page)
	if d := c.inProgress(t, "shop"); d.Operation != fsm.OperationStart {
		t.Errorf("the operation is %q", d.Operation)
	}
}

func TestEditShowsThePlanFirst(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	const form, apply = "/projects/shop/edit?service=web", "/projects/shop/services"
	const review = form + "&review=1&replicas=3&port=8080&resources.memory=256m&health.path=/healthz&volumes="
	admin := c.signIn(t)
	_, body := c.get(t, form)
	wantText(t, "the form", body, `name="replicas" value="2"`, `name="port" value="8080"`)
	wantText(t, "no change", c.text(t, admin, form+"&review=1&replicas=2"), "No changes.")
	wantText(t, "the plan", c.text(t, admin, review), "scale service web from 2 replicas to 3 replicas", "health.path not set /healthz", "This change will be overwritten The next push")
	wantText(t, "a database", c.text(t, admin, "/projects/shop/edit?service=db&review=1&replicas=2"), "cannot have several replicas", "Review changes")
	wantText(t, "a viewer", c.text(t, c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}}), review), "requires the deployer role")
	for _, path := range []string{"/projects/shop/edit?service=migrate", "/projects/shop/edit?service=" + url.QueryEscape(hostile), "/projects/blog/edit"} {
		res, body := c.get(t, path)
		check(t, path, http.StatusNotFound, res, body)
	}
	for _, text := range fsmtest.Hostile {
		for _, key := range []string{"resources.memory", "health.path", "health.command", "volumes"} {
			res, body := c.get(t, form+"&"+url.Values{"review": {"1"}, key: {text}}.Encode())
			check(t, key, http.StatusOK, res, body)
			shown(t, key, body)
		}
	}
	if n := c.State().Project("shop").NextNumber; n != 2 {
		t.Fatalf("reviewing created a deployment: the next is #%d", n)
	}

	admin = c.signIn(t) // each request above signed in again, which ended the oldest sessions
	res, body := c.submit(t, admin, review, apply, url.Values{"from": {fsm.NewID()}})
	check(t, "a plan for another deployment", http.StatusConflict, res, body)
	res, body = c.submit(t, admin, review, apply, nil)
	wantRedirect(t, "apply", res, body, "/projects/shop")
	if u := c.inProgress(t, "shop").Update("web"); u == nil || *u.Replicas != 3 || u.Resources.Memory != 256<<20 || u.Health.Path != "/healthz" || u.Port != nil || u.Volumes != nil {
		t.Errorf("the update is %+v", u)
	}
}

func TestEditASingleContainer(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "api")
	res, body := c.submit(t, c.signIn(t), "/projects/api/edit?service=&review=1&port=9000&volumes=data:/data%0D%0Acache:/cache:ro", "/projects/api/services", nil)
	wantRedirect(t, "apply", res, body, "/projects/api")
	if got := c.inProgress(t, "api").Spec.Container; got.Port != 9000 || len(got.Volumes) != 2 {
		t.Errorf("the container is %+v", got)
	}
}

func TestEditKeepsChangesMadeWhileTheFormWasOpen(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "api")
	_, body := c.get(t, "/projects/api/edit?service=")
	_, body, _ = strings.Cut(body, `class="edit"`)
	form := url.Values{}
	for _, input := range regexp.MustCompile(`name="([^"]+)" value="([^"]*)"`).FindAllStringSubmatch(body, -1) {
		form.Set(input[1], html.UnescapeString(input[2]))
	}

	admin := c.signIn(t)
	res, body := c.postForm(t, admin, "/projects/api/services", url.Values{"resources.memory": {"1GiB"}})
	wantRedirect(t, "the other edit", res, body, "/projects/api")
	c.run(t, c.inProgress(t, "api").ID)

	form.Set("port", "9000")
	res, body = c.submit(t, admin, "/projects/api/edit?"+form.Encode(), "/projects/api/services", nil)
	wantRedirect(t, "apply", res, body, "/projects/api")
	if got := c.inProgress(t, "api").Spec.Container; got.Port != 9000 || got.Resources.Memory != 1<<30 {
		t.Errorf("the container is %+v", got)
	}
}
