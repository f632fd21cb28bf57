package compose

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/source"
)

// files is the content of a tree by path.
type files map[string]string

// memoryTree is a Tree in which git ignores everything below a folder named ignored.
type memoryTree struct{ fstest.MapFS }

func (memoryTree) GitIgnored(name string, _ bool) bool {
	return slices.Contains(strings.Split(name, "/"), "ignored")
}

func (f files) tree() Tree {
	tree := fstest.MapFS{}
	for name, content := range f {
		tree[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return memoryTree{tree}
}

func mustLoad(t *testing.T, f files, o Options) *App {
	t.Helper()
	o.Project, o.URL = "shop", "https://shop.example.org"
	app, err := Load(f.tree(), o)
	if err != nil {
		t.Fatal(err)
	}
	return app
}

func (a *App) get(t *testing.T, name string) Service {
	t.Helper()
	i := slices.IndexFunc(a.Services, func(s Service) bool { return s.Name == name })
	if i < 0 {
		t.Fatalf("there is no service %s", name)
	}
	return a.Services[i]
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

const shop = `
x-app: &app
  build: {context: app, target: final, args: {MODE: production}}
  environment: &env
    DATABASE_URL: postgres://shop:${DB_PASSWORD:?}@db/shop
services:
  web:
    <<: *app
    command: serve --port 8000
    ports: ["80:8000", "2222:22", "127.0.0.1:9000:9000"]
    environment:
      <<: *env
      THEME:
      ABSENT:
    depends_on:
      migrate: {condition: service_completed_successfully}
      debug: {condition: service_started, required: false}
    healthcheck: {test: curl -f localhost:8000, interval: 5s}
    deploy: {resources: {limits: {cpus: "0.5", memory: 256M}, reservations: {memory: 1M}}, placement: {constraints: [node.labels.disk==ssd]}}
    secrets: [token]
    networks: [default, back]
    pre_start: [{command: [check], environment: {STRICT: "1"}}]
  migrate:
    <<: *app
    command: [migrate]
    networks: [back]
  db:
    image: postgres:17
    container_name: database
    ports: ["5432:5432"]
    environment: {POSTGRES_PASSWORD: $DB_PASSWORD}
    volumes: [db_data:/var/lib/postgresql/data]
    logging: {driver: json-file}
    networks: {back: {aliases: [pg]}}
  debug: {image: busybox, profiles: [debug], gpus: all}
volumes: {db_data: }
networks: {back: {internal: true}}
secrets: {token: {file: token.txt}}
`

func TestLoadConvertsAnApplication(t *testing.T) {
	t.Setenv("ABSENT", "from the process")
	app := mustLoad(t, files{"compose.yaml": shop, "app/Dockerfile": "FROM scratch", "token.txt": "t0ken", ".env": "THEME=dark\nDB_PASSWORD=local"},
		Options{Variables: map[string]string{"DB_PASSWORD": "hunter2", "OTHER": "unused"}})
	web, db, migrate := app.get(t, "web"), app.get(t, "db"), app.get(t, "migrate")
	mounted, strict := fsm.PrivateVariable("mount.0"), fsm.PrivateVariable("hook.0.STRICT")
	equal(t, "services", len(app.Services), 3)
	equal(t, "web's variables", web.Env, map[string]string{"DATABASE_URL": "postgres://shop:hunter2@db/shop", "THEME": "dark", mounted: "t0ken", strict: "1"})
	equal(t, "db's variables", db.Env, map[string]string{"POSTGRES_PASSWORD": "hunter2"})
	equal(t, "build", web.Spec.Build, fsm.Build{Context: "app", Dockerfile: "app/Dockerfile", Target: "final", Args: map[string]string{"MODE": "production"}})
	equal(t, "command", web.Spec.Container.Command, []string{"serve", "--port", "8000"})
	equal(t, "hooks", web.Spec.Container.Release, []fsm.ReleaseCommand{{Command: []string{"check"}, Env: map[string]string{"STRICT": strict}}})
	equal(t, "check", web.Spec.Health.Command, []string{"/bin/sh", "-c", "curl -f localhost:8000"})
	equal(t, "limits", web.Spec.Container.Resources, fsm.Resources{Memory: 256 << 20, MilliCPU: 500})
	equal(t, "scheduling", web.Scheduling, fsm.Scheduling{Constraints: []string{"node.labels.disk==ssd"}, Memory: 1 << 20})
	equal(t, "mounts", web.Spec.Container.Compose.Mounts, []fsm.Mount{{Type: fsm.MountVariable, Source: mounted, Target: "/run/secrets/token", ReadOnly: true}})
	equal(t, "dependencies", web.DependsOn, []fsm.Dependency{{Service: "migrate", Condition: fsm.ServiceCompleted}})
	equal(t, "web", web.Details(), []string{"build app/Dockerfile", "routes / to port 8000", "publishes 2222/tcp", "after migrate"})
	equal(t, "db", db.Details(), []string{"image postgres:17", "volumes db-data", "old container stops before the new one starts"})
	equal(t, "migrate", migrate.Details(), []string{"build app/Dockerfile", "runs once"})
	equal(t, "db's network", db.Spec.Network, fsm.Network{Private: true, Aliases: []string{"database"},
		Networks: []fsm.NetworkMembership{{Name: "back", Aliases: []string{"pg"}, Internal: true}}})
	equal(t, "secret inputs", app.Inputs.Secret, []string{".env", "token.txt"})
	contains(t, strings.Join(app.Notes, "\n"), "compose.yaml:33: services.db.logging: has no effect", "enable it with --profile debug",
		"port 5432/tcp is not published: database ports are private", "port 9000/tcp is not published: the port is bound to a specific host IP")
}

func TestFilesAreMergedIncludedAndExtended(t *testing.T) {
	app := mustLoad(t, files{
		"deploy/base.yaml": `
include: [../parts/cache.yaml]
services:
  web:
    extends: {file: ../common/web.yaml, service: template}
    ports: ["8080:80", "9000:9000"]
    environment: [A=base, B=base]
    labels: [removed=1]`,
		"deploy/prod.yaml": `
services:
  web:
    ports: !override ["8081:81"]
    labels: !reset []
    environment: {B: $TIER}`,
		"deploy/.env":      "TIER=prod",
		"common/web.yaml":  "services: {root: {user: app}, template: {extends: root, build: ., env_file: web.env, volumes: ['./site.conf:/etc/site.conf:ro']}}",
		"common/web.env":   "A=file\nC=${TIER}",
		"common/site.conf": "x", "common/Dockerfile": "FROM scratch",
		"parts/cache.yaml": "services: {cache: {image: 'redis:${TAG}', command: ['--', $TIER], configs: [c]}}\nconfigs: {c: {file: c.conf}}",
		"parts/.env":       "TAG=7\nTIER=ignored", "parts/c.conf": "conf",
	}, Options{Files: []string{"deploy/base.yaml", "deploy/prod.yaml"}})
	web, cache := app.get(t, "web"), app.get(t, "cache")
	equal(t, "variables", web.Env, map[string]string{"A": "base", "B": "prod", "C": "prod"})
	equal(t, "web", web.Details(), []string{"build common/Dockerfile", "routes / to port 81"})
	equal(t, "user", web.Spec.Container.Runtime.User, "app")
	equal(t, "labels", len(web.Spec.Container.Compose.Labels), 0)
	equal(t, "mounts", web.Spec.Container.Compose.TreePaths(), []string{"common/site.conf"})
	equal(t, "image", cache.Image.Reference, "docker.io/library/redis:7")
	equal(t, "cache's variables", cache.Env, map[string]string{fsm.PrivateVariable("TIER"): "prod", fsm.PrivateVariable("mount.0"): "conf"})
}

func TestErrorsNameTheLineAndTheFix(t *testing.T) {
	service := func(lines string) string { return "services:\n  web:\n    image: nginx\n" + lines }
	for text, want := range map[string][]string{
		service("    prots: [80]"):                                       {"compose.yaml:4: services.web.prots: unknown key", "spelling"},
		service("    ports: 80"):                                         {"compose.yaml:4: services.web.ports"},
		service("    ports: ['x:y']"):                                    {"compose.yaml:4: services.web.ports"},
		service("    init: ${X:-maybe}"):                                 {"compose.yaml:4: services.web.init"},
		service("\tuser: x"):                                             {"invalid YAML", "compose.yaml:4", "tabs"},
		service("    image: other"):                                      {"compose.yaml:4", "duplicate key"},
		service("    user: ${"):                                          {"compose.yaml:4: services.web.user", "$$"},
		service("    depends_on: [db]"):                                  {"compose.yaml:4: services.web.depends_on", "undefined service"},
		service("    gpus: all\n    volumes_from: ['container:a']"):      {"compose.yaml:4: services.web.gpus: not supported", "compose.yaml:5: services.web.volumes_from", "named volumes"},
		service("    sysctls: {vm.swappiness: 1}"):                       {"compose.yaml:4: services.web.sysctls", "IPC sysctls"},
		service("    volumes:\n    - /a\n    - ./a.conf:/a.conf"):        {"compose.yaml:6: services.web.volumes: a.conf does not exist"},
		service("    x-kontiki: {route: []}"):                            {`compose.yaml:4: services.web.x-kontiki: unknown key "route"`},
		service("    extends: web"):                                      {"compose.yaml:4: services.web.extends", "circular extends"},
		service("    hostname: $HOST_TOKEN"):                             {"HOST_TOKEN looks like a secret, and would be stored unencrypted"},
		service("    user: ${A:?}${B?}\n    hostname: ${C:?why}"):        {"required variables are not set: A (compose.yaml:4), B (compose.yaml:4), C (compose.yaml:5)"},
		"services: {web: {image: '${IMAGE}'}}":                           {"default to an empty string: IMAGE (compose.yaml:1)"},
		service("    volumes: [data:/data]"):                             {"compose.yaml:4: services.web.volumes", "top-level key volumes"},
		service("    x-kontiki: {publish: [5432]}"):                      {"port 5432, which is not in the service's ports"},
		service("    network_mode: host\n    deploy: {mode: global}"):    {"compose.yaml:5: services.web.deploy", "start-first"},
		"web: {build: .}\ndb: {image: postgres}":                         {"compose.yaml:2: db: a service must be below", "version 1", "add the top-level key services"},
		"x-base: {image: nginx}\nvolumes: {image: {}}\nb: 1\na: 1\nc: 1": {"compose.yaml:4: a: unknown key"},
		service("    net: host"):                                         {"compose.yaml:4: services.web.net: unknown key", "use network_mode instead"},
		"include: [compose.yaml]":                                        {"includes itself"},
		"services: {web: {build: .}}":                                    {"Dockerfile does not exist"},
		"":                                                               {"no services"},
	} {
		_, err := Load(files{"compose.yaml": text}.tree(), Options{Variables: map[string]string{"HOST_TOKEN": "abc"}})
		if errs.CodeOf(err) != errs.Invalid {
			t.Errorf("got %v for:\n%s", err, text)
			continue
		}
		contains(t, err.Error(), want...)
	}
}

func TestNothingIsReadOutsideTheTree(t *testing.T) {
	parent := t.TempDir()
	t.Setenv("HOME", parent)
	dir := filepath.Join(parent, "tree")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	write := func(name, content string) {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// Valid both as a compose file and as an env file, so that reading it would succeed.
	write(filepath.Join(parent, "outside.yaml"), "services: {base: {image: nginx}}")
	if err := os.Symlink("../outside.yaml", filepath.Join(dir, "link.yaml")); err != nil {
		t.Fatal(err)
	}
	write(filepath.Join(dir, "inside.yaml"), "services: {base: {image: nginx}}")
	for _, form := range []string{
		"include: ['%s']",
		"include: [{path: inside.yaml, env_file: '%s'}]",
		"services: {web: {extends: {file: '%s', service: base}}}",
		"services: {web: {image: nginx, env_file: '%s'}}",
		"services: {web: {image: nginx, label_file: '%s'}}",
		"services: {web: {image: nginx, secrets: [s]}}\nsecrets: {s: {file: '%s'}}",
		"services: {web: {image: nginx, configs: [c]}}\nconfigs: {c: {file: '%s'}}",
		"services: {web: {build: {dockerfile: '%s'}}}",
		"services: {web: {image: nginx, volumes: [{type: bind, source: '%s', target: /a.yaml}]}}",
	} {
		for _, name := range []string{"inside.yaml", "../outside.yaml", "~/outside.yaml", "link.yaml", filepath.Join(parent, "outside.yaml")} {
			write(filepath.Join(dir, "compose.yaml"), fmt.Sprintf(form, name))
			tree, err := source.OpenFolder(dir)
			if err != nil {
				t.Fatal(err)
			}
			app, err := Load(tree, Options{})
			tree.Close()
			needsGrant := err == nil && len(app.Services[0].Spec.HostRights()) > 0
			if accepted := err == nil && !needsGrant; accepted != (name == "inside.yaml") {
				t.Errorf("%s: got %v", fmt.Sprintf(form, name), err)
			}
		}
	}
}

func TestLimits(t *testing.T) {
	testtier.Slow(t)
	bomb, merges, env := "x-0: &a0 [a, a]\n", "x-0: &a0 {}\n", "V0=aaaaaaaa\n"
	for i := 1; i < 30; i++ {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d, *a%[2]d, *a%[2]d]\n", i, i-1)
		merges += fmt.Sprintf("x-%d: &a%[1]d {<<: [*a%d, *a%[2]d]}\n", i, i-1)
		env += fmt.Sprintf("V%d=$V%d$V%[2]d\n", i, i-1)
	}
	services := func(n int) string {
		text := "services:\n"
		for i := range n {
			text += fmt.Sprintf("  s%d: {image: nginx}\n", i)
		}
		return text
	}
	for want, f := range map[string]files{
		"expands to more than":      {"compose.yaml": bomb + "services: *a12"},
		"100000 values":             {"compose.yaml": merges + "services: *a29"},
		"nested more than":          {"compose.yaml": "services: &a {web: *a}"},
		"too large after variable":  {"compose.yaml": services(1), ".env": env},
		"more than 1000 files":      {"compose.yaml": strings.Repeat("--- {}\n", 2*maxFiles)},
		"more than 2048 entries":    {"compose.yaml": "services: {web: {image: a, expose: [" + strings.Repeat("1,", maxEntries+1) + "]}}"},
		"the limit is 960 KiB":      {"compose.yaml": strings.ReplaceAll(services(20), "nginx", "nginx, env_file: .env"), ".env": "A=" + strings.Repeat("a", 50<<10)},
		"larger than 1024 KiB":      {"compose.yaml": strings.Repeat("#", maxFileSize+1)},
		"more than 2048 ports":      {"compose.yaml": "services: {web: {image: nginx, ports: ['1-65535:1-65535']}}"},
		"more than 128 services":    {"compose.yaml": services(fsm.MaxServices + 1)},
		"references more than 1000": {"compose.yaml": "include: [" + strings.Repeat("a.yaml,", maxFiles+1) + "]", "a.yaml": ""},
	} {
		if _, err := Load(f.tree(), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	most := strings.ReplaceAll(services(fsm.MaxServices), "nginx", "nginx, environment: [A=1, B=2, C=3, D=4, E=5, F=6, G=7, H=8]")
	equal(t, "services", len(mustLoad(t, files{"compose.yaml": most}, Options{}).Services), fsm.MaxServices)
}

func TestSecretsStaySealed(t *testing.T) {
	const password = "correct-horse battery-staple"
	o := Options{Variables: map[string]string{"PASSWORD": password, "SETTING": strings.Repeat("battery-", 20)}}
	app := mustLoad(t, files{"Dockerfile": "FROM scratch", "compose.yaml": `
services:
  base:
    build: {args: [PASSWORD]}
    command: serve --password ${PASSWORD}
    entrypoint: [run, "--password=$PASSWORD"]
    healthcheck: {test: "check -p'$PASSWORD'"}
    labels: {auth: $PASSWORD}
    pre_start: [{command: [init, $PASSWORD]}]
  derived: {extends: base}`}, o)
	for _, s := range app.Services {
		c := s.Spec.Container
		if stored := fmt.Sprintf("%+v %+v", s.Spec, *c.Compose); strings.Contains(stored, "horse") || strings.Contains(stored, "battery") {
			t.Errorf("the spec of %s contains the password: %s", s.Name, stored)
		}
		expanded := fsm.ExpandPrivate(strings.Join(slices.Concat(c.Command, c.Runtime.Entrypoint, c.Release[0].Command, []string{s.Spec.Build.Args["PASSWORD"]}), "|"), s.Env)
		equal(t, "arguments", expanded, "serve|--password|correct-horse|battery-staple|run|--password="+password+"|init|"+password+"|"+password)
		equal(t, "environment", len(s.VariableNames()), 0)
	}
	for _, key := range []string{"init", "user", "mem_limit", "restart", "stop_signal", "stop_grace_period", "pull_policy"} {
		_, err := Load(files{"compose.yaml": "services: {web: {image: nginx, " + key + ": $SETTING}}"}.tree(), o)
		if err == nil || strings.Contains(strings.ToLower(err.Error()), "battery") {
			t.Errorf("%s: got %v", key, err)
		}
	}
}

func TestEachIncludesSecretStaysSealed(t *testing.T) {
	f := files{"compose.yaml": "include: [a/compose.yaml, b/compose.yaml]", "a/.env": "PASSWORD=horse-of-a", "b/.env": "PASSWORD='horse-of-b&z'"}
	for _, name := range []string{"a", "b"} {
		f[name+"/compose.yaml"] = "services: {" + name + ": {image: redis, command: 'redis-server --requirepass ${PASSWORD}'}}"
	}
	app := mustLoad(t, f, Options{})
	equal(t, "services", len(app.Services), 2)
	for _, s := range app.Services {
		command := strings.Join(s.Spec.Container.Command, " ")
		if strings.Contains(command, "horse") {
			t.Errorf("the command of %s contains the password: %s", s.Name, command)
		}
		equal(t, "command", fsm.ExpandPrivate(command, s.Env), "redis-server --requirepass horse-of-"+s.Name)
	}
}

func TestEnvFileFallsBackToTheProjectsVariables(t *testing.T) {
	f := files{"compose.yaml": "services: {web: {image: nginx, env_file: .env}}"}
	variables := map[string]string{"A": "project", "B": "project"}
	equal(t, "without the file", mustLoad(t, f, Options{Variables: variables}).Services[0].Env, variables)
	variables[FileVariable(".env")] = "A=sent\nC=sent"
	equal(t, "with a sent file", mustLoad(t, f, Options{Variables: variables}).Services[0].Env, map[string]string{"A": "project", "C": "sent"})
	f[".env"] = "C=source"
	equal(t, "with the file", mustLoad(t, f, Options{Variables: variables}).Services[0].Env, map[string]string{"C": "source"})
}

func TestPartialLoadSkipsWhatDependsOnTheCluster(t *testing.T) {
	f := files{"site/index.html": "", "compose.yaml": "services: {web: {image: '${IMAGE:?}', environment: ['A=${A:?}'], volumes: ['./site:/site:ro']}}"}
	equal(t, "incomplete", mustLoad(t, f, Options{Partial: true}).Incomplete, false)
	f["compose.yaml"] = strings.Replace(f["compose.yaml"], "volumes: [", "volumes: ['${DATA:?}:/data', ", 1)
	app := mustLoad(t, f, Options{Partial: true})
	equal(t, "incomplete", app.Incomplete, true)
	equal(t, "inputs", app.Inputs.Files, []string{"compose.yaml", "site"})
}

func TestRoutes(t *testing.T) {
	for _, c := range []struct{ a, b, route, want string }{
		{"ports: ['3000:3000']", "ports: ['80:8080']", "", "b / to port 8080"},
		{"expose: [3000]", "ports: ['6379:6379']", "", "a / to port 3000"},
		{"ports: ['3000:3000', '22:22', '53:53/udp']", "", "", "a / to port 3000"},
		{"ports: ['3000:3000']", "ports: ['127.0.0.1:80:80']", "", "a / to port 3000"},
		{"ports: ['127.0.0.1:3000:3000']", "", "", "all candidates are private: a:3000 is bound to a specific host IP"},
		{"ports: ['3000:3000']", "expose: [4000]", "", "the candidates are: a:3000, b:4000"},
		{"ports: ['3000:3000']", "expose: [4000]", "b", "b / to port 4000"},
		{"ports: ['3000:3000']", "", "b", "b / to the image's port"},
		{"expose: [1, 2]", "", "a", "several ports: a:1, a:2"},
		{"ports: ['80:80']", "", "c:80", `"c", which is not deployed`},
		{"ports: ['80:80']", "", "none", ""},
		{"ports: ['80:80']", "x-kontiki: {routes: [{host: API.example.org, path: /v1/, port: '${PORT:-81}'}]}", "", "b api.example.org/v1 to port 81"},
		{"ports: ['9000:1']", "ports: ['9000:2']", "none", "service a already publishes port 9000/tcp"},
	} {
		text := fmt.Sprintf("services:\n  a:\n    image: app\n    %s\n  b:\n    image: app\n    %s", c.a, c.b)
		app, err := Load(files{"compose.yaml": text}.tree(), Options{Route: c.route})
		if err != nil {
			if c.want == "" || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v: %v", c, err)
			}
			continue
		}
		got := ""
		for _, s := range app.Services {
			for _, detail := range s.Details() {
				if routes, ok := strings.CutPrefix(detail, "routes "); ok {
					got += s.Name + " " + routes
				}
			}
		}
		equal(t, fmt.Sprintf("%+v", c), got, c.want)
	}
	app := mustLoad(t, files{"compose.yaml": "services: {db: {image: postgres, ports: ['15432:5432'], x-kontiki: {publish: [5432]}}}"}, Options{})
	equal(t, "ports", app.Services[0].Spec.Network.Ports, []fsm.PublishedPort{{Port: 15432, Target: 5432, Protocol: fsm.TCP}})
}

func TestDeclaredRoutesWarnOfAnUnroutedWebService(t *testing.T) {
	source := files{"compose.yaml": "services: {web: {image: app, ports: ['80:8080']}, api: {image: app, x-kontiki: {routes: [{path: /api, port: 81}]}}}"}
	contains(t, strings.Join(mustLoad(t, source, Options{}).Warnings, "\n"), "receives no HTTP requests, because other services declare routes. To serve it at the project's URL, use --route web:8080")
	for _, route := range []string{"web:8080", "none"} {
		equal(t, route, len(mustLoad(t, source, Options{Route: route}).Warnings), 0)
	}
}

func TestAPossibleSecretInAVisibleSettingCausesAWarning(t *testing.T) {
	for name, want := range map[string]bool{"SMBPASS": true, "SMB_PW": true, "CIFS_CREDENTIALS": true, "AUTHENTIK_HOST": false, "PASSWORDLESS_TAG": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: app, hostname: '${" + name + "}'}}", ".env": name + "=value"}, Options{})
		equal(t, name, strings.Contains(strings.Join(app.Warnings, "\n"), "${"+name+"} is stored unencrypted"), want)
	}
}

func TestPassthroughRoutes(t *testing.T) {
	const route = "{host: TLS.example.org, port: 444, passthrough: true}"
	file := func(routes string) files {
		return files{"compose.yaml": "services: {proxy: {image: caddy, ports: ['8080:8080', '443:444'], x-kontiki: {routes: [" + routes + "]}}}"}
	}
	for _, routes := range []string{route, "{}, " + route} {
		equal(t, routes, mustLoad(t, file(routes), Options{}).Services[0].Details(),
			[]string{"image caddy:latest", "routes / to port 8080", "TLS passthrough to port 444 for tls.example.org"})
	}
	for routes, want := range map[string]string{
		"{passthrough: true}":                                   "requires a host",
		"{host: a.example.org, path: /a, passthrough: true}":    "cannot have a path",
		"{host: '*.example.org', port: 444, passthrough: true}": "not a valid host name",
		route + ", {host: b.example.org, passthrough: true}":    "routes to ports 444 and 443",
	} {
		if _, err := Load(file(routes).tree(), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", routes, err, want)
		}
	}
	if _, err := Load(file(route).tree(), Options{Access: fsm.Access{Networks: []string{"192.0.2.0/24"}}}); err == nil || !strings.Contains(err.Error(), "access rules") {
		t.Errorf("with access rules: %v", err)
	}
}

func TestBindMounts(t *testing.T) {
	f := files{"conf/a.conf": "a", "logs/.gitkeep": "", "ignored/data.bin": "a", "old/seed.sql": "a"}
	for mount, want := range map[string]string{
		"./conf:/m:ro": "tree conf", "./conf/a.conf:/m": "tree conf/a.conf", "./ignored:/m:ro": "tree ignored",
		"./absent:/m": "volume absent-5ad383", "./logs:/m": "volume " + uniqueName("logs"), "./ignored:/m": "volume " + uniqueName("ignored"),
		"./old:/m": "volume " + uniqueName("old"), "/srv/data:/m": "volume " + uniqueName("/srv/data"), "~/data:/m": "volume " + uniqueName("~/data"),
		"../files/data:/m": "volume " + uniqueName("../files/data"), "./a.db/:/m": "volume " + uniqueName("a.db"), "/m": "volume " + uniqueName("web:/m"),
		"/srv/data:/m:ro": "host /srv/data", "/etc/ssl:/m": "host /etc/ssl", "/media/films:/m": "host /media/films", "/var/run/docker.sock:/m": "host /var/run/docker.sock",
		"nfs:/m": "driver nfs", "named:/m": "volume other-name",
	} {
		f["compose.yaml"] = fmt.Sprintf(`
x-kontiki: {host_paths: [/media]}
services: {web: {image: nginx, volumes: [%q]}}
volumes: {nfs: {driver_opts: {type: nfs}}, named: {name: Other_Name}}`, mount)
		c := mustLoad(t, f, Options{Volumes: []string{uniqueName("old")}}).Services[0].Spec.Container
		got := ""
		for _, v := range c.Volumes {
			got += "volume " + v.Name
		}
		for _, m := range c.Compose.Mounts {
			got += string(m.Type) + " " + m.Source
		}
		equal(t, mount, got, want)
	}
	_, err := Load(files{"compose.yaml": "services: {a: {image: a, volumes: ['x_y:/a', 'x-y:/b']}}\nvolumes: {x_y: , x-y: }"}.tree(), Options{})
	contains(t, fmt.Sprint(err), "would map to the same volume, x-y")
	_, err = Load(files{"compose.yaml": "services: {a: {image: a, volumes: ['old:/a', 'pg:/b']}}\nvolumes: {old: {name: pg}, pg: }"}.tree(), Options{})
	contains(t, fmt.Sprint(err), "would map to the same volume, pg")
	split := mustLoad(t, files{"compose.yaml": "services: {a: {image: a, volumes: ['data:/a', 'old:/b']}}\nvolumes: {data: , old: {name: shop_data}}"}, Options{Project: "shop"})
	contains(t, fmt.Sprint(split.Warnings), "both refer to shop_data")
	merged := mustLoad(t, files{"compose.yaml": "services: {a: {image: a, volumes: ['x_y:/a', 'x-y:/b']}}\nvolumes: {x_y: {driver: nfs}, x-y: {driver: nfs}}"}, Options{})
	contains(t, fmt.Sprint(merged.Warnings), "map to the same Docker volume")
}

func TestServicesOverlapOnlyIfTheFileAsksForIt(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": `
services:
  web: {image: app, volumes: ["media:/m"]}
  worker: {image: app, volumes: ["media:/m", "own:/o"]}
  proxy: {image: nginx, volumes: ["media:/m:ro"]}
  db: {image: postgres, volumes: ["db:/d"]}
  dump: {image: postgres, volumes: ["db:/d"]}
  vault: {image: vault, volumes: ["vault:/v"]}
  backup: {image: backup, volumes: ["vault:/v"], deploy: {update_config: {order: start-first}}}
  collector: {image: collector, volumes: ["/var/log:/logs"], deploy: {mode: global}}
  api: {image: app, volumes: ["media:/m"], deploy: {replicas: 2}}
volumes: {media: , own: , db: , vault: }`}, Options{})
	got := map[string]bool{}
	for _, s := range app.Services {
		got[s.Name] = s.Spec.Container.Overlap
	}
	equal(t, "overlap", got, map[string]bool{"web": false, "worker": false, "proxy": false, "db": false, "dump": false, "vault": false, "backup": true, "collector": true, "api": true})
	const shared = ": the old and new containers write to the service's volumes at the same time"
	contains(t, strings.Join(app.Notes, "\n"), "compose.yaml:9: services.backup.deploy.update_config.order"+shared)
	contains(t, strings.Join(app.Notes, "\n"), "compose.yaml:11: services.api.deploy.replicas"+shared)
}

func TestOneShotServices(t *testing.T) {
	for service, want := range map[string]bool{
		`setup: {image: a, restart: "no"}`: true, `task: {image: a, restart: "no", command: rake db:migrate}`: true,
		`task: {image: a, restart: "no", x-kontiki: {preview_tasks: skip}}`: true,

		`task: {image: a, restart: "no"}`: false, `task: {image: a, restart: "no", command: sh -c "migrate && work"}`: false,
		`db-migrate: {image: a}`: true, `task: {image: a, x-kontiki: {one_shot: true}}`: true,
		`task: {image: a}`: false, `task: {image: a, restart: on-failure}`: false, `task: {image: a, restart: "no", expose: [25]}`: false,
		`init: {image: a, restart: always}`: false, `init: {image: a, x-kontiki: {one_shot: false}}`: false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a}, " + service + "}"}, Options{})
		equal(t, service, app.Services[0].OneShot, want)
	}
}

func TestServicesThatMayFinish(t *testing.T) {
	for keys, want := range map[string][2]bool{
		"": {true, false}, "restart: on-failure": {true, false}, `restart: "no"`: {true, true}, "restart: always": {}, "expose: [25]": {},
		"deploy: {mode: global}": {}, "x-kontiki: {one_shot: false}": {},
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {task: {image: a, " + keys + "}}"}, Options{})
		c := app.Services[0].Spec.Container.Compose
		equal(t, keys, [2]bool{c.MayFinish, c.AwaitExit}, want)
	}
	client := mustLoad(t, files{"compose.yaml": `services: {db: {image: postgres, command: -c fsync=on}, load: {image: postgres, command: psql, depends_on: [db]}}`}, Options{})
	equal(t, "a database server may finish", client.Services[0].Spec.Container.Compose.MayFinish, false)
	equal(t, "a database client may finish", client.Services[1].Spec.Container.Compose.MayFinish, true)
	app := mustLoad(t, files{"compose.yaml": `services: {a: {image: a}, b: {image: a, restart: "no"}}`},
		Options{Existing: func(string) Existing { return Existing{OneShot: true, Restarts: true} }})
	equal(t, "an existing service may finish", app.Services[0].Spec.Container.Compose.MayFinish, false)
	equal(t, "an existing one-shot service", app.Services[1].OneShot, true)
}

func TestCoolifyTemplate(t *testing.T) {
	f := files{"compose.yaml": `# port: 3000
services:
  admin:
    image: admin
    environment: [SERVICE_URL_ADMIN_9000]
  api:
    image: api
    environment: [SERVICE_URL_API_8000=/api]
  app:
    image: app
    environment:
      - SERVICE_URL_APP_3000
      - HOST=$SERVICE_FQDN_APP
      - DATABASE=$SERVICE_USER_DB:$SERVICE_PASSWORD_DB@db/$DB_NAME
      - KEY=${SERVICE_HEX_64_KEY}
    volumes:
      - {type: bind, source: ./app.conf, target: /app.conf, content: "cost $5 ${kept}"}
  db:
    image: postgres
    exclude_from_hc: true
    environment: [PASSWORD=$SERVICE_PASSWORD_DB, "DB_NAME=${DB_NAME:-shop}"]
    volumes: [undeclared:/data]`}
	first := mustLoad(t, f, Options{})
	generated := first.Generated
	equal(t, "generated", slices.Sorted(maps.Keys(generated)), []string{"SERVICE_HEX_64_KEY", "SERVICE_PASSWORD_DB", "SERVICE_USER_DB"})
	equal(t, "lengths", []int{len(generated["SERVICE_HEX_64_KEY"]), len(generated["SERVICE_PASSWORD_DB"])}, []int{64, 32})
	equal(t, "variables", first.get(t, "app").Env, map[string]string{"SERVICE_URL_APP_3000": "https://shop.example.org", "HOST": "shop.example.org",
		"DATABASE": generated["SERVICE_USER_DB"] + ":" + first.get(t, "db").Env["PASSWORD"] + "@db/shop", "KEY": generated["SERVICE_HEX_64_KEY"],
		fsm.PrivateVariable("mount.0"): "cost $5 ${kept}"})
	equal(t, "app", first.get(t, "app").Details()[1], "routes / to port 3000")
	equal(t, "api", first.get(t, "api").Details()[1], "routes /api to port 8000")
	equal(t, "api's URL", first.get(t, "api").Env["SERVICE_URL_API_8000"], "https://shop.example.org/api")
	contains(t, strings.Join(first.Warnings, "\n"), "set the variable SERVICE_FQDN_ADMIN")
	if mustLoad(t, f, Options{}).Generated["SERVICE_PASSWORD_DB"] == generated["SERVICE_PASSWORD_DB"] {
		t.Error("two projects got the same password")
	}

	generated["SERVICE_FQDN_ADMIN"] = "admin.example.org"
	second := mustLoad(t, f, Options{Variables: generated})
	equal(t, "generated again", len(second.Generated), 0)
	equal(t, "variables", second.get(t, "app").Env, first.get(t, "app").Env)
	equal(t, "hosts", second.Hosts(), []string{"admin.example.org"})
}

// FuzzLoad checks that any input is either converted to valid services or rejected as invalid, without reading outside the tree.
func FuzzLoad(f *testing.F) {
	f.Add(shop, "DB_PASSWORD=x")
	f.Add("include: [other.yaml]\nservices: {a: {extends: {file: other.yaml, service: b}, ports: !reset [], volumes: ['./d:/d', {type: tmpfs, target: /t}]}}", "A=${B:-c}")
	f.Add("services: {a: {image: a, environment: [SERVICE_URL_A_80=/a, X=$SERVICE_SUPABASEANON_KEY]}}", "")
	f.Fuzz(func(t *testing.T, text, env string) {
		tree := files{"compose.yaml": text, ".env": env, "other.yaml": "services: {b: {image: b}}", "app/Dockerfile": "", "token.txt": ""}.tree()
		app, err := Load(tree, Options{URL: ExampleURL})
		if err != nil && errs.CodeOf(err) != errs.Invalid || err == nil && len(app.Services) == 0 {
			t.Fatalf("got %v with %d services", err, len(app.Services))
		}
		for _, name := range slices.Concat(app.Inputs.Secret, app.Inputs.Data) {
			if !fs.ValidPath(name) {
				t.Errorf("%q is outside the tree", name)
			}
		}
	})
}

func TestFirstOfSeveralInvalidValuesIsReported(t *testing.T) {
	for _, value := range []string{"'!'", "'not valid'", "[x]"} {
		f := files{"compose.yaml": "services:\n"}
		for _, name := range []string{"first", "second", "third"} {
			f["compose.yaml"] += "  " + name + ": {image: a, container_name: " + value + "}\n"
		}
		for range 10 {
			if _, err := Load(f.tree(), Options{}); err == nil || !strings.Contains(err.Error(), "compose.yaml:2") {
				t.Fatalf("got %v for %s", err, value)
			}
		}
	}
}

func TestADatabaseConsoleIsPublishedOnlyOnRequest(t *testing.T) {
	for option, want := range map[string]int{"": 0, ", x-kontiki: {publish: [80]}": 1} {
		app := mustLoad(t, files{"compose.yaml": "services:\n  admin: {image: phpmyadmin, ports: ['8081:80']" + option + "}\n  web: {image: shop, x-kontiki: {routes: [{port: 80}]}}"}, Options{})
		equal(t, "published ports", len(app.Services[0].Spec.Network.Ports), want)
	}
}

func TestAnEnvFileRefersToItsOwnValuesBeforeEarlierOnes(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {image: shop, env_file: [base.env, prod.env]}}",
		"base.env": "HOST=dev\nNAME=shop\nFLAGS=-a", "prod.env": "HOST=db\nURL=${HOST}/${NAME}\nFLAGS=${FLAGS} -b"}, Options{})
	equal(t, "variables", app.Services[0].Env, map[string]string{"HOST": "db", "NAME": "shop", "URL": "db/shop", "FLAGS": "-a -b"})
}

func TestNamesOfVariablesAreNotMasked(t *testing.T) {
	app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, environment: ['SESSION_SECRET=${SESSION_SECRET}']}}", ".env": "SESSION_SECRET=my_session_secret_here"}, Options{})
	contains(t, strings.Join(app.Warnings, "\n"), "example values: SESSION_SECRET.")
}
