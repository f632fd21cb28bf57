package dashboard_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/logs"
)

// shopServices returns a web service with two replicas, a migration and a database, in the given versions.
func shopServices(web, db int) []fsm.Service {
	service := func(name string, version int, after ...fsm.Dependency) fsm.Service {
		s := fsm.Service{Name: name, DependsOn: after, Spec: fsm.DefaultSpec(), Input: fmt.Sprint(name, version),
			Image: &fsm.Image{Reference: fmt.Sprintf("registry.example.org/%s:%d", name, version)}}
		s.Spec.Replicas, s.Spec.Container.Compose, s.Spec.Network.Private = 1, &fsm.Compose{}, true
		return s
	}
	store := service("db", db)
	store.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/db"}}
	migrate := service("migrate", web, fsm.Dependency{Service: "db", Condition: fsm.ServiceHealthy})
	migrate.OneShot, migrate.Spec.Container.Compose = true, &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	app := service("web", web, fsm.Dependency{Service: "migrate", Condition: fsm.ServiceCompleted})
	app.Routes, app.Spec.Replicas, app.Spec.Container.Port = []fsm.Route{{}, {Path: "/api"}}, 2, 8080
	app.Spec.Network.Ports = []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}}
	return []fsm.Service{store, migrate, app}
}

func newServicesCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	c.useNewestLevel(t)
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	return c
}

func (c *cluster) deployShop(t *testing.T, services []fsm.Service) string {
	t.Helper()
	return c.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services...)
}

// text returns the visible text of a page, with single spaces.
func (c *cluster) text(t *testing.T, cookie *http.Cookie, path string) string {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
	r.Header.Set("Accept", "text/html")
	r.AddCookie(cookie)
	res, body := c.do(t, r)
	check(t, path, http.StatusOK, res, body)
	return textOf(body)
}

func textOf(page string) string {
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(inlineTags.ReplaceAllString(page, ""), " "))), " ")
}

var tags, inlineTags = regexp.MustCompile(`<[^>]*>`), regexp.MustCompile(`</?(code|bdi|b)>`)

func wantNoText(t *testing.T, path, body string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(body, text) {
			t.Errorf("%s has %q:\n%s", path, text, body)
		}
	}
}

func TestProjectPageShowsServices(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	c.deployShop(t, shopServices(2, 1))
	for _, user := range []*http.Cookie{c.signIn(t), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}})} {
		wantText(t, "the project", c.text(t, user, "/projects/shop"), "3 of 3 replicas serving",
			"db 1 of 1 serving unchanged since #1", "Volumes data:/var/lib/db", "migrate completed in #2", "web 2 of 2 serving updated in #2",
			"Image registry.example.org/web:2 Depends on migrate Port 8080 Routes /, /api Published ports 2222/tcp Health check automatic, every 30s",
			"Network private", "Port 2222/tcp published to web:22")
		wantText(t, "the home page", c.text(t, user, "/"), "Replicas serving 3 of 3", "healthy shop #2 upload, 3 services")
	}
	wantText(t, "the plan for deleting it", c.text(t, c.signIn(t), "/projects/shop?delete=plan"), "move volume data on n1 (/var/lib/db, size unknown) to the trash for 7 days")
	c.unreachable = "n1"
	wantText(t, "the project without its node", c.text(t, c.signIn(t), "/projects/shop"), "shop unknown", "? of 2 serving updated in #2", "n1 unknown")
}

func TestHomePageShowsTheWorstReplicaOfANode(t *testing.T) {
	c := newServicesCluster(t)
	id := c.deployShop(t, shopServices(1, 1))
	db := c.State().Workload(c.State().Deployment(id), "db")
	node := db.Instances[0].Node
	down := fsm.Condition{Status: fsm.HealthUnhealthy, Reason: "crash loop"}
	c.Must(t, fsm.HealthNote{Deployment: db.ID, Status: down.Status, Reason: down.Reason, Instances: []fsm.InstanceNote{{Node: node, Status: down.Status, Reason: down.Reason}}})
	_, body := c.get(t, "/")
	wantText(t, "the home page", body, "2 of 3", node+" unhealthy", `class="st unhealthy"`, "Service db: crash loop")
}

func TestDeploymentPageShowsEachService(t *testing.T) {
	c := newServicesCluster(t)
	first := c.deployShop(t, shopServices(1, 1))
	id, services := fsm.NewID(), shopServices(2, 1)
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Spec: fsm.DefaultSpec(), Nodes: []string{"n1"}, Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 5, Format: "tar"}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	var last fsm.StepReport
	for last.Phase != fsm.PhaseHealthCheck { // of the migration, which the web service waits for
		if last.Deployment != "" {
			c.Must(t, last)
		}
		var pending []fsm.StepReport
		for _, w := range c.State().Workloads(c.State().Deployment(id)) {
			pending = append(pending, fsmtest.ServiceReports(w, services)...)
		}
		last = pending[0]
	}
	viewer := c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}})
	wantText(t, "the running deployment", c.text(t, viewer, "/deployments/"+id), "db unchanged from #1", "migrate health check", "web waiting for migrate to complete")

	c.Must(t, fsm.DeploymentFail{ID: last.Deployment, Phase: last.Phase,
		Failure: fsm.Failure{Phase: last.Phase, Code: errs.Unhealthy, Message: "exited with code 1", LogTail: []string{"| no such table: " + hostile}}})
	for _, path := range []string{"/deployments/" + id, "/deployments/" + last.Deployment} { // a link to a child shows its parent
		wantText(t, path, c.text(t, viewer, path), "Service migrate failed in phase health check", "no such table: ", "#1 is still live", "migrate failed", "web cancelled")
	}
	wantText(t, "the first deployment", c.text(t, viewer, "/deployments/"+first), "db deployed", "migrate completed", "Open this deployment")
}

func TestLogsOfOneService(t *testing.T) {
	c := newServicesCluster(t)
	id := c.deployShop(t, shopServices(1, 1))
	for i, name := range []string{"db", "web"} {
		line := api.LogLine{At: fsm.Now(), Node: "n1", Service: name, Deployment: c.State().Deployment(id).Member(name).Deployment, Line: "hello from " + name}
		c.lines = append(c.lines, logs.NodeLine{LogLine: line, Stream: name, Place: fmt.Sprint(i + 1)})
	}
	_, body := c.get(t, "/projects/shop/logs?service=db")
	wantText(t, "the logs", body, "<span>#1 db</span>", "hello from db", "<option selected>db</option><option>migrate</option>", "kontiki logs shop --service db",
		"?service=db&amp;span=24h", "log.txt?service=db")
	_, download := c.get(t, "/projects/shop/log.txt?service=db")
	wantText(t, "the download", download, "n1 #1 db hello from db")
	wantNoText(t, "the logs", body+download, "hello from web")
}

func TestRollbackOfAStatefulImageRequiresConfirmation(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	c.deployShop(t, shopServices(2, 2))
	c.deployShop(t, shopServices(3, 2))
	user := c.as(t, fsm.Grant{Role: fsm.Deployer, Projects: []string{"shop"}})
	wantNoText(t, "a rollback of the web service", c.text(t, user, "/projects/shop?back=2"), "I confirm that the image of")
	wantText(t, "a rollback of the database", c.text(t, user, "/projects/shop?back=1"), "I confirm that the image of db will change.", "--to 1 --confirm-stateful", "skip one-shot service migrate")
	res, body := c.submit(t, user, "/projects/shop?back=1", "/projects/shop/rollback", nil)
	check(t, "without confirmation", http.StatusConflict, res, body)
	res, body = c.submit(t, user, "/projects/shop?back=1", "/projects/shop/rollback", url.Values{"confirm_stateful": {"true"}})
	if d := c.created(t, res, body); !d.ConfirmStateful || len(d.Members) != 3 {
		t.Errorf("the rollback is %+v", d.Membership)
	}
}

func TestRedeployKeepsTheComposeOptions(t *testing.T) {
	c := newServicesCluster(t)
	spec := fsm.DefaultSpec()
	spec.Compose = fsm.ComposeOptions{Files: []string{"a.yaml", "b.yaml"}, Profiles: []string{"jobs"}, Route: "web:8080"}
	spec.Env = map[string]fsm.Sealed{fsm.PrivateVariable("file.env"): {Key: "k1", Box: []byte("sealed")}}
	c.DeployServices(t, "shop", "n1", spec, shopServices(1, 1)...)
	c.Must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"MODE": {Key: "k1", Box: []byte("sealed")}}})
	admin := c.signIn(t)
	page := c.text(t, admin, "/projects/shop")
	wantText(t, "the project", page, "only services that change are restarted")
	wantNoText(t, "the project", page, fsm.PrivateVariable(""))

	res, body := c.submit(t, admin, "/projects/shop", "/projects/shop/rollback", nil)
	applied := c.created(t, res, body)
	c.Must(t, fsm.DeploymentCancel{ID: applied.ID})
	_, redeployed := c.submitPlan(t, fsmtest.Secret, "project=shop&from=folder")
	for _, d := range []*fsm.Deployment{applied, redeployed} {
		if keys := d.Spec.ChangedKeys(spec); len(keys) > 0 || len(d.Spec.Env) != 2 {
			t.Errorf("#%d changes %v and has the variables %v", d.Number, keys, d.Spec.Env)
		}
	}
}

func TestCompareShowsServices(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	services := shopServices(2, 1)
	services[2].Spec.Env = map[string]fsm.Sealed{"MODE": {Key: "k1", Box: []byte("x")}, fsm.PrivateVariable("mount.0"): {Key: "k1", Box: []byte("x")}}
	services[2].Spec.Replicas, services[2].DependsOn = 3, nil
	services[1] = shopServices(1, 1)[0]
	services[1].Name, services[1].Spec.Container.Volumes = "cache", nil
	page := c.text(t, c.signIn(t), "/deployments/"+c.deployShop(t, services)+"/compare")
	wantText(t, "the comparison", page, "cache – registry.example.org/db:1", "migrate registry.example.org/migrate:1 –",
		"web: image registry.example.org/web:1 registry.example.org/web:2", "web: replicas 2 3", "web: variable MODE – set", "No changes to kontiki.yaml settings")
	wantNoText(t, "the comparison", page, "db: ", "db deployed", fsm.PrivateVariable(""))
}

func TestNetworkAndLinks(t *testing.T) {
	c := newServicesCluster(t)
	c.image(t, "plain")
	services := shopServices(1, 1)
	services[2].Spec.Network.Links = []string{"billing", "gone", "plain"}
	c.deployShop(t, services)
	billing := shopServices(1, 1)[:1]
	billing[0].Spec.Network.Links = []string{"shop"}
	c.DeployServices(t, "billing", "n1", fsm.DefaultSpec(), billing...)
	admin := c.signIn(t)
	wantText(t, "plain", c.text(t, admin, "/projects/plain"), "Network shared bridge", "network.private: true")
	wantText(t, "shop", c.text(t, admin, "/projects/shop"), "Link to billing linked", "Link to gone project not found", "Link to plain the other project does not declare this network link")
	limited := c.text(t, c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}}), "/projects/shop")
	wantText(t, "shop for its viewer", limited, "Link to billing the other project must also declare this network link for it to take effect", "Link to gone the other project must also declare this network link for it to take effect")
}

func TestGrantAndRevokeHostRights(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, shopServices(1, 1))
	admin, deployer := c.signIn(t), c.as(t, fsm.Grant{Role: fsm.Deployer, Projects: []string{"shop"}})
	const page, grant, revoke = "/projects/shop", "/projects/shop/host-rights/grant", "/projects/shop/host-rights/revoke"
	for _, right := range []string{"privileged", "path:/srv/media:ro"} {
		res, body := c.submit(t, admin, page, grant, url.Values{"right": {right}})
		wantRedirect(t, "grant", res, body, page)
	}
	res, body := c.submit(t, admin, page, grant, url.Values{"right": {hostile}})
	check(t, "an unknown right", http.StatusBadRequest, res, body)
	res, body = c.postForm(t, deployer, grant, url.Values{"right": {"docker-socket"}})
	check(t, "a grant by a deployer", http.StatusForbidden, res, body)

	services := shopServices(2, 1)
	services[2].Spec.Container.Compose.Privileged = true
	c.deployShop(t, services)
	shown := c.text(t, deployer, page)
	wantText(t, page, shown, "privileged used by web", "path:/srv/media:ro not in use")
	wantNoText(t, page, shown, "Revoke", "Grant host access")
	res, body = c.submit(t, admin, page, revoke, nil)
	wantRedirect(t, "revoke", res, body, page)
	if got := c.State().Project("shop").HostRights; !slices.Equal(got, []string{"privileged"}) {
		t.Errorf("the project has the rights %v", got)
	}
}

func TestProjectPageShowsTLSPassthrough(t *testing.T) {
	c := newServicesCluster(t)
	c.DeployPassthrough(t, "shop", "n1", fsm.DefaultSpec(), "tls.example.org")
	page := c.text(t, c.signIn(t), "/projects/shop")
	wantText(t, "the project", page, "TLS passthrough tls.example.org")
	wantNoText(t, "the project", page, "(off:")
	c.DeployServices(t, "blog", "n1", fsm.DefaultSpec(), fsmtest.PassthroughService("tls.example.org"))
	wantText(t, "a project without the domain", c.text(t, c.signIn(t), "/projects/blog"), "tls.example.org (off: the host is not a domain of the project)")
}
