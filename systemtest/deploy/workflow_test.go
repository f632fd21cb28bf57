package deploy

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
	"kontiki/systemtest/harness"
)

// developer runs the CLI in a project's folder.
type developer struct {
	*harness.CLIUser
	t      *testing.T
	folder string
}

func newDeveloper(t *testing.T, c *harness.Cluster, files map[string]string) *developer {
	d := &developer{CLIUser: c.CLIUser(t, c.Nodes[len(c.Nodes)-1], c.Token), t: t, folder: t.TempDir()}
	d.edit(files)
	return d
}

func (d *developer) edit(files map[string]string) { harness.ChangeFiles(d.t, d.folder, files) }

// exits runs a command line, checks its exit code and that it prints the texts, and returns all its output.
func (d *developer) exits(code int, line string, texts ...string) string {
	d.t.Helper()
	cmd := d.Command(d.t, strings.Fields(line)...)
	cmd.Dir = d.folder
	out, _ := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != code {
		d.t.Fatalf("kontiki %s exited with %d, want %d:\n%s", line, got, code, out)
	}
	harness.WantText(d.t, string(out), texts...)
	return string(out)
}

func (d *developer) run(line string, texts ...string) string {
	d.t.Helper()
	return d.exits(0, line, texts...)
}

// withToken returns the same developer with a new token.
func (d *developer) withToken(c *harness.Cluster, flags string) *developer {
	d.t.Helper()
	token := strings.TrimSpace(d.Launch(d.t, nil, "token create "+flags).Exits(d.t, 0, ""))
	return &developer{CLIUser: c.CLIUser(d.t, c.Nodes[0], token), t: d.t, folder: d.folder}
}

func TestStagingDoesNotReplaceProduction(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Settings: map[string]any{"resolver": acmetest.StartDNS(t).Addr}})
	const file = "project: stg\ndomains: [www.stg.test]\nenvironments:\n  staging:\n    domains: [staging.stg.test]\n"
	d := newDeveloper(t, c, map[string]string{"kontiki.yaml": file, "index.html": "production"})
	d.run("deploy -y")
	d.edit(map[string]string{"index.html": "staging"})
	for _, flag := range []string{"--dry-run", "-y"} {
		d.exits(1, "deploy --environment staging "+flag, "would replace with the environment staging", "project: stg-staging", "--replace-environment")
	}
	if p, err := c.Client(t).Project(t.Context(), "stg"); err != nil || p.NextNumber != 2 {
		t.Errorf("after a refusal, the next deployment is #%d, %v", p.NextNumber, err)
	}
	d.edit(map[string]string{"kontiki.yaml": file + "    project: stg-staging\n"})
	d.run("deploy --environment staging -y")
	c.AwaitServing(t, "www.stg.test", "/", "production")
	d.run("promote stg-staging#1 stg -y")
	c.AwaitServing(t, "www.stg.test", "/", "staging")
	c.AwaitServing(t, "staging.stg.test", "/", "staging")

	d.run("domains add two.stg.test", "two.stg.test  A  127.0.0.1")
	for _, host := range []string{"www.stg.test", "two.stg.test"} {
		c.AwaitServing(t, host, "/", "staging")
	}
	d.run("domains list", "www.stg.test", "two.stg.test")
	d.run("open", "://two.stg.test")
	d.run("projects domains stg three.stg.test", "www.stg.test", "two.stg.test") // the released command names what it removes
	d.run("domains remove stg three.stg.test -y")
}

func TestOneGrammarAndUnusedVariables(t *testing.T) {
	if !harness.WithOwnEngine(t) {
		return
	}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine})
	image := harness.AppImage(t, "one")
	d := newDeveloper(t, c, map[string]string{"kontiki.yaml": "project: grammar\n",
		"compose.yaml": "services:\n  web: {image: " + image + ", ports: ['8080'], environment: [DB_PASSWORD]}\n  worker: {image: " + image + ", command: sleep, restart: always}\n"})
	d.run("projects create grammar")
	d.run("env set DB_PASSWORD=first-secret")
	screen := d.InTerminal(t, "deploy "+d.folder+" -y").Prints(t, "Deployed").Out.String()
	if harness.WantText(t, screen, "  web     live", "  worker  live"); strings.Contains(screen, "entered") {
		t.Errorf("a terminal shows the phases as a list:\n%s", screen)
	}
	for _, line := range []string{"jobs list grammar", "jobs list", "deploy --dry-run", "status 1", "status grammar#1", "logs grammar --deployment 1", "restart --service worker"} {
		d.run(line)
	}
	d.withToken(c, "grammar --role deployer:grammar").exits(5, "env reveal DB_PASSWORD", "operator")
	if out := d.run("logs grammar web", "serving on"); strings.Contains(out, "asleep") {
		t.Errorf("the logs of web include the worker:\n%s", out)
	}
	if out := d.run("logs --grep asleep", "asleep"); strings.Contains(out, "serving on") {
		t.Errorf("--grep prints other lines:\n%s", out)
	}
	logs := d.InTerminal(t, "logs grammar").Prints(t, "asleep")
	if <-logs.Done; strings.Contains(logs.Out.String(), "started") {
		t.Errorf("a terminal shows the deployment's steps:\n%s", logs.Out.String())
	}

	d.run("env set API_KEY=abcd1234 DB_PASSWORD=second-secret", "no service uses", "API_KEY")
	d.run("env apply --dry-run", "API_KEY")
	d.run("env apply -y")
	if out := d.run("env list", "API_KEY"); strings.Count(out, "not used by any service") != 1 {
		t.Errorf("exactly one variable is unused:\n%s", out)
	}
	d.run("env reveal DB_PASSWORD", "second-secret")
	if out := d.run("audit", "reveal", "DB_PASSWORD"); strings.Contains(out, "second-secret") {
		t.Errorf("the audit log has the value:\n%s", out)
	}

	d.run("rollback --dry-run", "DB_PASSWORD", "--keep-variables")
	d.run("rollback --keep-variables -y")
	c.AwaitServing(t, harness.Host("grammar"), "/env?name=DB_PASSWORD", "second-secret")
	d.run("rollback --to 1 -y")
	c.AwaitServing(t, harness.Host("grammar"), "/env?name=DB_PASSWORD", "first-secret")

	d.edit(map[string]string{"compose.yaml": "services:\n  web: {image: " + image + ", ports: ['8080'], command: crash 3 no-such-table}\n"})
	failed := d.InTerminal(t, "deploy "+d.folder+" -y").Prints(t, "next:")
	screen = failed.Out.String()
	if last := screen[strings.LastIndex(screen, "  web "):]; strings.Count(last, "no-such-table") != 1 {
		t.Errorf("the cause must remain on the screen once:\n%s", last)
	}
}

func TestProtectedOldDeploymentsAndDefaultLimits(t *testing.T) {
	if !harness.WithOwnEngine(t) {
		return
	}
	c := harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine})
	c.Publish(t, "site", "old")
	c.Publish(t, "site", "new")
	d := newDeveloper(t, c, map[string]string{"compose.yaml": fmt.Sprintf(
		"services:\n  web: {image: %s, ports: ['8080']}\n  large: {image: %[1]s, command: sleep, restart: always, mem_limit: 300m}\n", harness.AppImage(t, "one"))})
	d.run("deploy -p app -y")
	old := "d1--" + harness.Host("site")
	c.AwaitServing(t, old, "/", "old") // the released default
	d.withToken(c, "operator --role operator").exits(5, "settings set default_memory=1GiB", "admin")
	d.run("settings set protect_old_deployments=true default_memory=200MiB default_cpus=0.5")

	link, err := url.Parse(strings.TrimSpace(d.Launch(t, nil, "open site#1").Exits(t, 0, "expires")))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		jar, _ := cookiejar.New(nil)
		browser := &http.Client{Jar: jar, Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: n.IngressAddr}), DisableKeepAlives: true}}
		for _, x := range []struct {
			url    string
			status int
		}{{"http://" + old, 403}, {"http://" + old + "/?kontiki-link=guessed", 403}, {"http://" + old + "/?" + link.RawQuery, 200}, {"http://" + old, 200}, {"http://d2--" + harness.Host("site"), 200}} {
			harness.Await(t, x.url, harness.BrowserTimeout, func() error {
				res, err := browser.Get(x.url)
				if err == nil && res.Body.Close() == nil && res.StatusCode != x.status {
					err = fmt.Errorf("status %d, want %d", res.StatusCode, x.status)
				}
				return err
			})
		}
	}
	d.withToken(c, "viewer --role viewer").exits(5, "open site#1", "deployer")
	c.Publish(t, "site", "newest")
	if _, err := harness.Get(c.Nodes[0], "d2--"+harness.Host("site"), "/?"+link.RawQuery); err == nil {
		t.Error("the link to one deployment opens another")
	}
	if _, err := c.Client(t).CreateLink(t.Context(), "01ARZ3NDEKTSV4RRFFQ69G5FAV", 0); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("a link to an unknown deployment: %v", err)
	}

	limits := func(service string) string {
		id := c.OnlyContainer(t, "", "kontiki.project=app", "kontiki.service="+service)
		return strings.Join(harness.DockerFields(t, "inspect", "--format", "{{.HostConfig.Memory}} {{.HostConfig.NanoCpus}}", id), " ")
	}
	if got := limits("web"); got != "0 0" {
		t.Errorf("before the next deployment, the limits are %s", got)
	}
	if out := d.run("deploy -p app -y", "default_memory", "default_cpus"); strings.Contains(out, "no effect") {
		t.Errorf("the limits are reported as having no effect:\n%s", out)
	}
	for service, want := range map[string]string{"web": "209715200 500000000", "large": "314572800 500000000"} {
		harness.Await(t, "the old container of "+service+" is removed", harness.BrowserTimeout, func() error {
			if n := len(c.Containers(t, "kontiki.project=app", "kontiki.service="+service)); n != 1 {
				return fmt.Errorf("there are %d", n)
			}
			return nil
		})
		if got := limits(service); got != want {
			t.Errorf("the limits of %s are %s, want %s", service, got, want)
		}
	}
}

func TestAHighErrorRateRollsBack(t *testing.T) {
	c := threeNodes.Use(t, "errors")
	image, cl := harness.AppImage(t, "one"), c.Client(t)
	release := func(version, upstream string, migration ...string) fsm.Deployment {
		t.Helper()
		return c.AwaitStatus(t, c.DeployImage(t, "errors", image, api.Spec{RollbackWindow: new(fsm.Millis(600_000)), RollbackOnErrors: new(true), Release: migration,
			Health: &api.HealthSpec{Path: new("/env")}, Env: map[string]string{"VERSION": version, "UPSTREAMS": upstream}}), fsm.StatusActive)
	}
	visit := func() (body string, err error) {
		for i := range 120 {
			body, err = harness.Get(c.Nodes[i%len(c.Nodes)], harness.Host("errors"), "/")
		}
		return body, err
	}
	release("good", "")
	c.AwaitServing(t, harness.Host("errors"), "/", "good")
	if _, err := visit(); err != nil {
		t.Fatal(err)
	}
	release("bad", "127.0.0.1:1")
	c.AwaitEqual(t) // until a node has applied the switch, its successful responses would be mistaken for the rollback
	harness.Await(t, "the rollback", 2*harness.BrowserTimeout, func() error { _, err := visit(); return err })
	if body, err := visit(); body != "good" {
		t.Fatalf("after the rollback: %q, %v", body, err)
	}

	migrated := release("migrated", "127.0.0.1:1", "check")
	harness.Await(t, "the alert", 3*harness.BrowserTimeout, func() error {
		_, _ = visit()
		if out := c.CLI(t, c.Nodes[0], "status", "errors"); !strings.Contains(out, "ran a migration") {
			return fmt.Errorf("the status is\n%s", out)
		}
		return nil
	})
	if p, err := cl.Project(t.Context(), "errors"); err != nil || p.Active != migrated.ID || p.NextNumber != migrated.Number+1 {
		t.Errorf("a deployment with a migration was rolled back: %+v, %v", p.Project, err)
	}
}

func TestAHighErrorRateRollsBackServices(t *testing.T) {
	if !harness.WithOwnEngine(t) {
		return
	}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine})
	image := harness.AppImage(t, "one")
	d := newDeveloper(t, c, map[string]string{"kontiki.yaml": "project: shop\nrollback_window: 10m\nrollback_on_errors: true\n"})
	deploy := func(upstream, more string) {
		t.Helper()
		d.edit(map[string]string{"compose.yaml": fmt.Sprintf("services:\n  web:\n    image: %s\n    ports: ['8080']\n    environment: {UPSTREAMS: '%s'}\n", image, upstream) +
			"    healthcheck: {test: [CMD, /app, check], interval: 1s}\n" + more})
		d.run("deploy -y")
	}
	visit := func() (err error) {
		for range 120 {
			_, err = harness.Get(c.Nodes[0], harness.Host("shop"), "/")
		}
		return err
	}
	deploy("", "")
	if err := visit(); err != nil {
		t.Fatal(err)
	}
	deploy("127.0.0.1:1", "")
	harness.Await(t, "the rollback", harness.BrowserTimeout, visit)
	if err := visit(); err != nil {
		t.Fatalf("after the rollback: %v", err)
	}
	d.run("status shop#3 --json", "failed with a 5xx status")

	deploy("127.0.0.1:1", "    depends_on: {migrate: {condition: service_completed_successfully}}\n  migrate: {image: "+image+", command: check}\n")
	harness.Await(t, "the alert", 3*harness.BrowserTimeout, func() error {
		if visit() == nil {
			t.Fatal("a deployment with a migration was rolled back")
		}
		if out := d.run("status shop"); !strings.Contains(out, "ran a migration") {
			return fmt.Errorf("the status is\n%s", out)
		}
		return nil
	})
}
