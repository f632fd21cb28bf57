package compose

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// wantWarning checks that the warnings contain want, or that there are none if it is empty.
func wantWarning(t *testing.T, f files, o Options, want string) {
	t.Helper()
	got := strings.Join(mustLoad(t, f, o).Warnings, "\n")
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s\nwant the warning %q, got: %s", f["compose.yaml"], want, got)
	}
}

func TestAdviceOnPublishedPorts(t *testing.T) {
	for _, c := range []struct{ other, route, want string }{
		{"ports: ['8081:80']", "", "port 8081:80 is published on every node"},
		{"ports: ['8081:80'], x-kontiki: {publish: [80]}", "", ""},
		{"ports: ['8081:80'], x-kontiki: {routes: [{path: /admin}]}", "web", ""},
		{"ports: ['8081:80']", fsm.NoRoute, ""},
		{"ports: ['2222:22', '5000:5000/udp', '127.0.0.1:81:81']", "", ""},
	} {
		f := files{"compose.yaml": "services: {web: {image: a, ports: ['80:80']}, other: {image: b, " + c.other + "}}"}
		wantWarning(t, f, Options{Route: c.route}, c.want)
	}
}

func TestAdviceOnProxies(t *testing.T) {
	for services, want := range map[string]string{
		"web: {image: a, ports: ['80:80', '443:443']}":                                                           "receives only plain HTTP",
		"web: {image: a, ports: ['80:80', '443:443'], x-kontiki: {routes: [{host: a.test, passthrough: true}]}}": "",
		"web: {image: a, ports: ['127.0.0.1:80:80']}, front: {image: b, network_mode: host}":                     "front uses the host's network",
		"web: {image: a, ports: ['80:80']}, agent: {image: b, network_mode: host}":                               "",
	} {
		wantWarning(t, files{"compose.yaml": "services: {" + services + "}"}, Options{Route: "web:80"}, want)
	}
}

func TestAdviceOnExampleValues(t *testing.T) {
	const local, weak = "does not lead to the project: ", "appear to have example values: "
	for variable, want := range map[string]string{
		"ORIGIN=http://localhost:8080/app":                   local + "ORIGIN.",
		"ORIGIN=https://shop.example.com":                    local + "ORIGIN.",
		"HOST=box.local:8080":                                local + "HOST.",
		"SITE_DOMAIN=${UNSET:-localhost}":                    local + "SITE_DOMAIN.",
		"ORIGINS=http://localhost:8080,https://shop.invalid": "",
		"SIDECAR=http://localhost:9000":                      "",
		"CACHE=localhost":                                    "",
		"DATABASE=localhost:5432":                            "",
		"LISTEN=127.0.0.1:8080":                              "",
		"SIGNING_KEY=not-so-secret":                          weak + "SIGNING_KEY.",
		"TITLE=replace_me":                                   weak + "TITLE.",
		"QUEUE=exchange-messages":                            "",
		"SIGNING_KEY=9f2c61d0b7":                             "",
		"SIGNING_KEY=$OWN":                                   "",
		"SIGNING_KEY=/run/secrets/key":                       "",
		"ADMIN_PASSWORD=password":                            weak + "ADMIN_PASSWORD.",
		"FEEDBACK_PASSWORD=password":                         weak + "FEEDBACK_PASSWORD.",
		"PGPASSWORD=password":                                "",
		"SHOP_POSTGRES_PASSWORD=password":                    "",
		"SPRING_DATASOURCE_PASSWORD=password":                "",
		"STORE_PASSWORD=password":                            "",
		"DB_PASSWORD=password":                               "",
	} {
		f := files{"compose.yaml": "services: {web: {image: a, ports: ['8080:80'], environment: ['" + variable + "']}," +
			"store: {image: postgres, ports: ['5432:5432'], environment: [POSTGRES_PASSWORD=password]}}"}
		wantWarning(t, f, Options{Variables: map[string]string{"OWN": "my-secret"}}, want)
	}
	wantWarning(t, files{"Dockerfile": "FROM a", "compose.yaml": "services: {web: {ports: ['80:80'], build: {args: [API=http://127.0.0.1/api]}}}"}, Options{}, local+"API.")
}

func TestAdviceOnExampleFiles(t *testing.T) {
	for _, c := range []struct{ service, example, want string }{
		{"user: '${A:?}'", ".env.example", "copy .env.example to .env"},
		{"user: '${A}'", "sample.env", "copy sample.env to .env"},
		{"env_file: .env", "env-template-small", "copy env-template-small to .env"},
		{"env_file: conf/web.env", "conf/web.env.dist", "copy conf/web.env.dist to conf/web.env"},
		{"volumes: ['./app.toml:/app.toml']", "app.example.toml", "copy app.example.toml to app.toml"},
		{"build: .", ".env.example", ".env.example is not read"},
		{"user: '${A}'", ".env.distant", ""},
		{"user: '${A}'", "app.example.toml", ""},
	} {
		f := files{"compose.yaml": "services: {web: {image: a, ports: ['80:80'], " + c.service + "}}", "Dockerfile": "FROM a", c.example: "A=1"}
		app, err := Load(f.tree(), Options{})
		got := strings.Join(append(app.Notes, app.Warnings...), "\n")
		if err != nil {
			got = errs.From(err).Hint
		}
		contains(t, got, c.want)
		equal(t, got, strings.Contains(got, c.example), c.want != "")
	}
}

func TestAdviceOnDevelopmentBuilds(t *testing.T) {
	const stages = "FROM a AS base\nCMD [\"nodemon\", \\\n \"a.js\"]\nFROM base AS watch\nfrom --platform=linux a as final\nCMD node a.js\n"
	for _, c := range []struct{ dockerfile, service, want string }{
		{stages, "build: .", ""},
		{stages, "build: {target: watch}", `"nodemon" runs a development server`},
		{stages, "build: {target: watch}, command: node a.js", ""},
		{stages, "build: {target: watch}, entrypoint: node a.js", ""},
		{"FROM a\nCMD npm start", "build: .", `"react-scripts start" runs`},
		{"FROM a\nCMD npm run serve", "build: .", ""},
		{"FROM a AS final\nFROM final AS dev", "build: .", `the stage "dev"`},
		{"FROM a", "build: {dockerfile: Dockerfile.dev}", "Dockerfile.dev is meant for development"},
		{"FROM a", "build: ., environment: {APP_ENV: local, DEBUG: 'true', MAIL_DEBUG: '0'}", "production value for APP_ENV, DEBUG"},
		{"FROM a", "build: ., environment: {APP_ENV: production}", ""},
		{"FROM a", "build: ., volumes: ['.:/app', /app/modules, /cache]", "holds no data (/app/modules)"},
	} {
		wantWarning(t, files{"compose.yaml": "services: {web: {ports: ['80:80'], " + c.service + "}}", "Dockerfile": c.dockerfile, "Dockerfile.dev": "FROM a",
			"package.json": `{"scripts": {"start": "lint && react-scripts start", "serve": "node a.js"}}`}, Options{}, c.want)
	}
}

func TestAdviceNamesAnUnusedVolume(t *testing.T) {
	const db = "db: {image: postgres:17, volumes: ['%s:/var/lib/postgresql/data']}"
	for _, c := range []struct{ other, volumes string }{
		{fmt.Sprintf(db, "data"), "data: {}"},
		{fmt.Sprintf(db, "Data"), "Data: {}"},
		{fmt.Sprintf(db, "pg"), "pg: {name: data}"},
		{"", "data: {}"},
		{"api: {build: .}", ""},
	} {
		for _, env := range []string{"STATE=/data", "DB=/data/shop.db"} {
			wantWarning(t, files{"Dockerfile": "FROM node\nCMD node app.js\nENV " + env,
				"compose.yaml": "services: {web: {build: ., ports: ['80:80']}, " + c.other + "}\nvolumes: {" + c.volumes + "}"},
				Options{}, `["data2:/data"] to the service and volumes: {data2: {}}`)
		}
	}
}

func TestAdviceOnDataLossAndExposureComesFirst(t *testing.T) {
	got := mustLoad(t, files{"Dockerfile": "FROM node\nCMD node app.js\nENV STATE=/data", "site/a.html": "x",
		"compose.yaml": "services: {other: {image: a, ports: ['8081:80'], volumes: ['./site:/site']}, web: {build: ., ports: ['80:80']}}"}, Options{}).Warnings
	if len(got) != 3 {
		t.Fatalf("got %q", got)
	}
	for i, want := range []string{"without TLS", "no volume keeps /data", "is copied from the source"} {
		contains(t, got[i], want)
	}
}
