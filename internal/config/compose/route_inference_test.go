package compose

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestPrivatePortsAreNotInferred(t *testing.T) {
	const back = "networks: [back]"
	for _, c := range []struct{ a, b, live, want string }{
		{"ports: ['127.0.0.1:3000:3000']", "expose: [7700], " + back, "", "a:3000 is bound to a specific host IP; b:7700 is only on internal networks"},
		{"ports: ['127.0.0.1:3000:3000'], expose: [9090]", back, "", "a:9090 is exposed only to other services"},
		{"ports: ['127.0.0.1:3000:3000']", "expose: [7700]", "", "b:7700 is exposed only to other services"},
		{"ports: ['443:443']", "expose: [9000]", "", "b:9000 is exposed only to other services"},
		{"depends_on: [b]", "expose: [7700]", "", "b:7700 is exposed only to other services"},
		{"", "ports: ['80:80'], " + back, "", "b:80 is only on internal networks"},
		{"", "expose: [3000], depends_on: [a]", "", "inferred b:3000"},
		{"ports: ['3000:3000']", "expose: [7700], " + back, "", "inferred a:3000"},
		{"ports: ['127.0.0.1:3000:3000', '8080:3000']", "", "", "inferred a:3000"},
		{"ports: ['3000:3000']", "", "a:3000", "kept a:3000"},
		{"ports: ['3000:3000']", "ports: ['4000:4000']", "b:4000", "kept b:4000"},
		{"ports: ['127.0.0.1:3000:3000']", "expose: [7700], " + back, "b:7700", "b:7700 stays public"},
		{"ports: ['3000:3000']", "ports: ['80:80'], " + back, "b:80", "kept b:80"},
		{"ports: ['3000:3000']", "ports: ['80:80']", "a:3000", "inferred b:80"},
		{"ports: ['127.0.0.1:3000:3000']", "expose: [7701]", "b:7700", "all candidates are private"},
	} {
		text := "services: {a: {image: a, " + c.a + "}, b: {image: b, " + c.b + "}}\nnetworks: {back: {internal: true}}"
		app, err := Load(files{"compose.yaml": text}.tree(), Options{Live: fsm.Shape{Route: c.live}})
		got := strings.Join(app.Warnings, "\n")
		for _, s := range app.Services {
			if len(s.Routes) > 0 {
				got += map[bool]string{true: "inferred ", false: "kept "}[s.RouteInferred] + s.Name + ":" + strconv.Itoa(s.Spec.Container.Port)
			}
		}
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestDatabaseConsoleIsNotInferred(t *testing.T) {
	const services = "services:\n  db: {image: postgres}\n  admin: {image: 'dpage/pgadmin4:8', ports: ['80:80']}\n"
	source := files{"compose.yaml": services, "compose.prod.yaml": ""}
	_, err := Load(source.tree(), Options{})
	contains(t, fmt.Sprint(err), "admin:80 is a database console")
	contains(t, errs.From(err).Hint, "pass -f compose.yaml -f compose.prod.yaml")

	_, err = Load(files{"compose.yaml": services + "  web: {image: a, ports: ['3000:3000']}"}.tree(), Options{})
	contains(t, fmt.Sprint(err), "the candidates are: admin:80, web:3000")

	live := mustLoad(t, source, Options{Live: fsm.Shape{Route: "admin:80"}})
	contains(t, strings.Join(live.Warnings, "\n"), "admin:80 stays public")
	mustLoad(t, source, Options{Route: "admin"})
}

func TestPortsOfInternalServicesAreNotPublished(t *testing.T) {
	source := files{"compose.yaml": "services: {a: {image: a, ports: ['2222:22']}}\nnetworks: {default: {internal: true}}"}
	equal(t, "new ports", len(mustLoad(t, source, Options{}).Services[0].Spec.Network.Ports), 0)
	ports := []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}}
	live := mustLoad(t, source, Options{Live: fsm.Shape{Ports: ports}})
	equal(t, "live ports", live.Services[0].Spec.Network.Ports, ports)
	contains(t, strings.Join(live.Warnings, "\n"), "port 2222/tcp stays published")
}

func TestFolderOfConfigurationFilesIsNotCode(t *testing.T) {
	for file, want := range map[string]bool{"login/realms/b.json": true, "login/.gitkeep": true, "login/realms/b.php": false} {
		f := files{"compose.yaml": "services: {login: {image: a, ports: ['80:80'], volumes: ['./login:/import']}}", "login/a.yaml": "", file: ""}
		equal(t, file, mustLoad(t, f, Options{}).OnlyImages, want)
	}
}

func TestAGuessDoesNotMoveTheURLToAServiceThatIsPrivate(t *testing.T) {
	const app, refusal = "app: {image: a, ports: ['80:3000']}", "would go to app:3000, but the live deployment routes it to "
	for _, c := range []struct{ services, live, want string }{
		{app + ", auth: {image: b, expose: [4180]}", "auth:4180", refusal + "auth:4180"},
		{app + ", auth: {image: b}", "auth:4180", refusal + "auth:4180"},
		{app + ", auth: {image: b, profiles: [auth]}", "auth:4180", refusal + "auth:4180"},
		{app, "", refusal + "no service"},
		{"app: {image: a, ports: ['3000:3000']}, auth: {image: b, ports: ['80:4180']}", "auth:4180", "<nil> inferred ."},
		{app, "auth:4180", "inferred app"},
		{"app: {image: a}, web: {image: b, ports: ['3000:3000']}, proxy: {image: c, ports: ['80:80']}", "web:3000", "inferred proxy"},
	} {
		loaded, err := Load(files{"compose.yaml": "services: {" + c.services + "}"}.tree(), Options{Live: fsm.Shape{Route: c.live, Unrouted: []string{"app"}}})
		contains(t, fmt.Sprint(err, " inferred "+loaded.GuessedService()+"."), c.want)
	}
}

func TestProtectionThatDoesNotApplyIsNotIgnoredSilently(t *testing.T) {
	const loopback = "networks: {default: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}}"
	for _, c := range []struct{ service, rest, want string }{
		{"deploy: {labels: [traefik.http.routers.a.middlewares=auth]}", "", "authentication rules do not apply"},
		{"labels: [traefik.frontend.auth.basic.users=a]", "", "authentication rules do not apply"},
		{"x-kontiki: {routes: [{host: '${ADMIN_HOST:-}', port: 80}]}", "", "host is empty"},
		{"ports: ['1883:1883', '127.0.0.1:1883:1883']", "", "host IP of port 1883/tcp has no effect"},
		{"ports: ['1883:1883']", loopback, "1883/tcp is not published"},
		{"ports: ['2222:22']", loopback, "2222/tcp stays published"},
		{"init: true", "networks: {default: {driver_opts: {com.docker.network.bridge.enable_icc: 'false'}}}", "enable_icc has no effect"},
	} {
		live := fsm.Shape{Ports: []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}}}
		app := mustLoad(t, files{"compose.yaml": "services: {a: {image: a, " + c.service + "}}\n" + c.rest}, Options{Live: live})
		contains(t, strings.Join(append(app.Warnings, app.Notes...), "\n"), c.want)
	}
}

func TestRouteHintNamesThePortsInTraefikLabels(t *testing.T) {
	const services = "services:\n  ui: {image: ui, labels: [traefik.http.services.ui.loadbalancer.server.port=81]}\n  api: {image: api, expose: [8000]}\n"
	for _, more := range []string{"", "  admin: {image: admin, expose: [8001]}"} {
		_, err := Load(files{"compose.yaml": services + more}.tree(), Options{})
		contains(t, errs.From(err).Hint, "Traefik labels route to ui:81")
	}
}
