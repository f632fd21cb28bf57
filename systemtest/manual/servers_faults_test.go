//go:build faults

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/internal/certs/acmetest"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// Getting Started takes three empty machines to an application with HTTPS, a replicated database and staging. The machines install Docker
// from Debian. Pebble stands in for Let's Encrypt, and an image with Debian's PostgreSQL for the official one.
func TestGettingStartedOnServers(t *testing.T) {
	t.Parallel()
	const page, postgres = "../../docs/GETTING-STARTED.md", "postgres:17-bookworm"
	create, release := harness.PageBlocks(t, page, "create"), harness.PageBlocks(t, page, "release")
	if n := strings.Count(strings.TrimSpace(create)+"\n"+strings.TrimSpace(release), "\n") + 1; n > 10 {
		t.Errorf("the page has %d commands", n)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	workstation, machines := emptyMachines(t)
	startPebble(t, workstation, machines)
	workstation.Run(t, asAdmin(strings.TrimSpace(create)+" --set acme_directory=https://ca.test:14000/dir"))

	archive := filepath.Join(harness.RunDir(t), "postgres.tar")
	harness.ImportImage(t, os.Getenv("DOCKER_HOST"), "postgres17")
	harness.DockerFields(t, "save", "--output", archive, "kontiki-systemtest/postgres17")
	for _, m := range machines {
		m.Copy(t, archive, "/root/postgres.tar")
		m.Run(t, "docker load -i postgres.tar; docker tag kontiki-systemtest/postgres17 "+postgres)
	}
	app := t.TempDir()
	harness.ChangeFiles(t, app, map[string]string{
		"kontiki.yaml": string(regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(text)[1]) +
			`release: [sh, -c, 'psql "$DATABASE_URL" -c "CREATE TABLE orders AS SELECT 42 AS id"']` + "\nport: 8080\n",
		"Dockerfile": "FROM " + postgres + "\nCOPY app /app\nENV VERSION=shop\nEXPOSE 8080\nENTRYPOINT []\nCMD [\"/app\"]\n",
	})
	workstation.Copy(t, app, "/srv/shop")
	workstation.Copy(t, dockertest.App(t), "/srv/shop/app")
	t.Log(workstation.Run(t, asAdmin("cd /srv/shop\n"+release)))

	harness.Await(t, "HTTPS and the standbys", 3*time.Minute, func() error {
		out, code := workstation.Try(t, asAdmin(`curl -fs https://ca.test:15000/roots/0 > roots.pem
for host in shop.example.org shop-staging.apps.example.org; do test "$(curl -fsS --cacert roots.pem https://$host/)" = shop; done
kontiki db members shop | tee members; test "$(grep -c streaming members)" = 2`))
		if code != 0 {
			return fmt.Errorf("exit code %d: %s", code, out)
		}
		return nil
	})
	for _, project := range []string{"shop", "shop-staging"} {
		harness.WantText(t, workstation.Run(t, asAdmin("kontiki db shell "+project+" -- -c 'TABLE orders' < /dev/null")), "42")
	}
}

// startPebble runs a CA on the workstation, as ca.test. All machines trust it, resolve the page's domains to the nodes, and cannot
// resolve the real CA or Docker Hub.
func startPebble(t *testing.T, workstation *dockertest.Machine, nodes []*dockertest.Machine) {
	t.Helper()
	cert, key := acmetest.SelfSigned(t, time.Hour, "ca.test")
	hosts := fmt.Sprintf("%s ca.test\n%s shop.example.org shop.apps.example.org\n%s shop-staging.apps.example.org\n", workstation.Address, nodes[0].Address, nodes[1].Address) +
		"127.0.0.1 acme-v02.api.letsencrypt.org registry-1.docker.io auth.docker.io"
	for _, m := range append([]*dockertest.Machine{workstation}, nodes...) {
		m.Run(t, "echo '"+hosts+"' >> /etc/hosts; echo '"+cert+"' > /usr/local/share/ca-certificates/ca.crt; update-ca-certificates")
	}
	workstation.Copy(t, acmetest.Build(t), "/root/pebble")
	workstation.Run(t, "echo '"+key+`' > ca.key
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
  "certificate": "/usr/local/share/ca-certificates/ca.crt", "privateKey": "/root/ca.key"}}' > pebble.json
systemd-run -u pebble -E PEBBLE_VA_NOSLEEP=1 /root/pebble -config /root/pebble.json
timeout 60 sh -c 'until curl -fs https://ca.test:14000/dir; do sleep 0.1; done'`)
}
