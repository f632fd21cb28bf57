package compose

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestTwoThousandVariables(t *testing.T) {
	var file, inline strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&file, "OPTION_%d=\n", i)
		fmt.Fprintf(&inline, "OPTION_%d: '${OPTION_%[1]d}', ", i)
	}
	f := files{".env": file.String(), "compose.yaml": "services: {web: {image: a, env_file: .env}, worker: {image: a, environment: {" + inline.String() + "}}}"}
	app := mustLoad(t, f, Options{})
	equal(t, "variables", []int{len(app.get(t, "web").Env), len(app.get(t, "worker").Env)}, []int{2000, 2000})
	_, err := Load(f.tree(), Options{Level: fsm.Level8})
	contains(t, fmt.Sprint(err), "the limit is 216 KiB")
}

func TestAnIncludesEnvFileAppliesToItsSecretsAndConfigs(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "include: [{path: db/compose.yaml, env_file: db/db.env}]", "db/db.env": "TOKEN=included\nCONF=included\nLEVEL=included",
		"db/compose.yaml": `
services:
  db: {image: a, secrets: [token], configs: [conf], environment: [LEVEL]}
secrets: {token: {environment: TOKEN}}
configs: {conf: {environment: CONF}}`}, Options{Variables: map[string]string{"CONF": "project"}})
	db, got := app.get(t, "db"), map[string]string{}
	for _, m := range db.Spec.Container.Compose.Mounts {
		got[m.Target] = db.Env[m.Source]
	}
	equal(t, "files", got, map[string]string{"/run/secrets/token": "included", "/conf": "project"})
	equal(t, "LEVEL", db.Env["LEVEL"], "included")
}

func TestARequiredVariablesDefault(t *testing.T) {
	const template = "# slogan: a template\n"
	for _, x := range []struct{ header, reference, want string }{
		{template, "${WORKERS:?4}", "4"},
		{"", "${WORKERS:?4}", ""},
		{template, "${WORKERS:?}", ""},
		{template, "${WORKERS:?set the number}", ""},
		{template, "${WORKERS:?required}", ""},
		{template, "${ADMIN_PASSWORD:?changeme}", ""},
		{template, "${SALT:?abc}", ""},
	} {
		app, err := Load(files{"compose.yaml": x.header + "services: {web: {image: a, environment: ['A=" + x.reference + "']}}"}.tree(), Options{})
		if x.want == "" {
			contains(t, fmt.Sprint(err), "required variables are not set")
		} else if err != nil || app.get(t, "web").Env["A"] != x.want {
			t.Errorf("%s does not default to %s: %v", x.reference, x.want, err)
		}
	}
}

func TestHooksWithAnImageRunInOrderAsServices(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": `
services:
  db: {image: postgres}
  web:
    image: app
    entrypoint: [/entry]
    ports: ["80:80"]
    volumes: ["data:/data", /anonymous]
    environment: {A: service, B: service}
    depends_on: [db]
    deploy: {replicas: 2}
    pre_start:
      - command: first
      - {image: tools, command: "second $TOKEN", user: root, environment: {B: hook}}
      - command: third
volumes: {data: {}}`}, Options{Variables: map[string]string{"TOKEN": "hunter22"}})
	equal(t, "services", app.Names(), []string{"db", "web", "web-pre-start-1", "web-pre-start-2"})
	web, first, second := app.get(t, "web"), app.get(t, "web-pre-start-1"), app.get(t, "web-pre-start-2")
	after := func(s Service) (names []string) {
		for _, d := range s.DependsOn {
			names = append(names, d.Service)
		}
		return names
	}
	equal(t, "order", [][]string{after(first), after(second), after(web)}, [][]string{{"db"}, {"db", first.Name}, {"db", first.Name, second.Name}})
	equal(t, "images", []string{first.Image.Reference, second.Image.Reference}, []string{web.Image.Reference, "docker.io/library/tools:latest"})
	equal(t, "entrypoints", [][]string{first.Spec.Container.Runtime.Entrypoint, second.Spec.Container.Runtime.Entrypoint}, [][]string{{"/entry"}, nil})
	equal(t, "command", second.Spec.Container.Command, []string{"second", "${" + fsm.PrivateVariable("TOKEN") + "}"})
	equal(t, "settings", []string{second.Env["A"], second.Env["B"], web.Env["B"], second.Spec.Container.Runtime.User}, []string{"service", "hook", "service", "root"})
	equal(t, "volumes", second.Spec.Container.Volumes, web.Spec.Container.Volumes)
	equal(t, "remaining hooks", web.Spec.Container.Release, []fsm.ReleaseCommand{{Command: []string{"third"}}})
	if !second.OneShot || len(second.Routes) > 0 {
		t.Errorf("the hook is %+v", second.ServiceConfig)
	}
}

func TestServicesWithZeroReplicas(t *testing.T) {
	f := files{"compose.yaml": `
services:
  web: {image: a, ports: ["8080:8080"], depends_on: [spare]}
  spare: {image: a, expose: [9000], scale: 0}
  migrate: {image: a, deploy: {replicas: 0}}`}
	app := mustLoad(t, f, Options{})
	equal(t, "services", app.Names(), []string{"spare", "web"})
	if web, spare := app.get(t, "web"), app.get(t, "spare"); !spare.ZeroReplicas || web.ZeroReplicas || len(web.DependsOn) > 0 || len(web.Routes) != 1 {
		t.Errorf("web is %+v, and spare %+v", web.ServiceConfig, spare.ServiceConfig)
	}
	equal(t, "services before the upgrade is finished", mustLoad(t, f, Options{Level: fsm.Level8}).Names(), []string{"web"})
}

// Version 0.3.0 deploys these files.
func TestMistakesWithoutEffectAreWarnings(t *testing.T) {
	for mistake, warning := range map[string]string{
		"debug: {image: a, scale: 0, env_file: debug.env}":                 "debug.env",
		"debug: {build: missing, scale: 0}":                                "cannot be scaled",
		"debug: {image: a, scale: 0, ports: ['5000:5000/udp']}":            "cannot be scaled",
		"debug: {image: a, environment: ['TZ:Europe/Berlin', 'DEBUG on']}": "Write NAME=VALUE",
	} {
		f := files{"compose.yaml": "services:\n  web: {image: a, ports: ['80:80', '5000:5000/udp']}\n  spare: {image: a, scale: 0}\n  " + mistake}
		app := mustLoad(t, f, Options{})
		contains(t, fmt.Sprint(app.Warnings), warning)
		contains(t, fmt.Sprint(app.Names()), "spare")
		if !strings.Contains(mistake, "scale") {
			continue
		}
		if _, err := Load(f.tree(), Options{Existing: func(string) Existing { return Existing{Service: true} }}); err == nil {
			t.Errorf("%s: a live service, which may have been scaled, is omitted", mistake)
		}
	}
}

func TestAVariableWithoutAValueIsUnset(t *testing.T) {
	f := files{"app.env": "DEBUG=1", "compose.yaml": "services: {web: {image: a, env_file: app.env, environment: {DEBUG: null, GIVEN: null, EMPTY: ''}}}"}
	web := mustLoad(t, f, Options{Variables: map[string]string{"GIVEN": "x"}}).get(t, "web")
	equal(t, "variables", web.Env, map[string]string{"GIVEN": "x", "EMPTY": ""})
	equal(t, "unset", web.Spec.Container.Compose.UnsetEnv, []string{"DEBUG"})
}

func TestPullOverridesThePolicy(t *testing.T) {
	f := files{"Dockerfile": "FROM a", "compose.yaml": "services: {db: {image: a, pull_policy: never}, web: {image: b, build: .}}"}
	app := mustLoad(t, f, Options{Pull: fsm.PullAlways})
	if db, web := app.get(t, "db"), app.get(t, "web"); db.Image.Pull != fsm.PullAlways || web.Image != nil {
		t.Errorf("the images are %+v and %+v", db.Image, web.Image)
	}
}

func TestAServiceWithDataKeepsItsGeneratedHostname(t *testing.T) {
	f := files{"compose.yaml": "services: {broker: {image: a, hostname: rabbit}}"}
	for _, x := range []struct {
		Options
		want bool
	}{
		{Options{}, true},
		{Options{UnusedHostnames: map[string]string{"broker": ""}}, true},
		{Options{UnusedHostnames: map[string]string{"broker": "rabbit"}}, false},
		{Options{Level: fsm.Level8}, false},
	} {
		equal(t, fmt.Sprint(x.UnusedHostnames, x.Level), mustLoad(t, f, x.Options).get(t, "broker").Spec.Container.Compose.UseHostname, x.want)
	}
}
