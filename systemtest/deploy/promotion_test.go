package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// runningImage returns the ID of the image of a project's live deployment.
func runningImage(t *testing.T, c *harness.Cluster, project string) string {
	t.Helper()
	p, err := c.Client(t).Project(t.Context(), project)
	if err != nil {
		t.Fatal(err)
	}
	d, err := c.Client(t).Deployment(t.Context(), p.Active)
	if err != nil {
		t.Fatal(err)
	}
	return d.Artifact.Image.ID
}

func TestPromotionReusesAMatchingBuild(t *testing.T) {
	c := threeNodes.Use(t, "promo", "promo-staging")
	const file = `project: promo
release: [append, /data/migrations, ran]
volumes: ["data:/data"]
snapshots: off
health: {path: /, interval: 1s}
build: {args: {BUILT_FOR: everyone}}
environments:
  qa: {project: promo-qa}
  staging:
    project: promo-staging
    domains: [staging.promo.test]
`
	d := newDeveloper(t, c, map[string]string{"kontiki.yaml": file,
		"Dockerfile": "FROM scratch\nCOPY app /app\nARG BUILT_FOR\nENV VERSION=$BUILT_FOR\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"})
	program, err := os.ReadFile(dockertest.App(t))
	if err == nil {
		err = os.WriteFile(filepath.Join(d.folder, "app"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	production := harness.Host("promo")
	d.run("deploy --environment staging -y")
	d.run("env set promo-staging TOKEN=of-staging DEBUG_KEY=only-in-staging")
	d.run("env apply promo-staging -y")
	d.run("projects create promo")
	d.run("env set promo TOKEN=of-production")

	for _, project := range []string{"promo", "promo-staging"} { // the other project is hidden from such a token
		limited := d.withToken(c, "only-"+project+" --role deployer:"+project)
		for _, flag := range []string{"--dry-run", "-y"} {
			limited.exits(6, "promote promo-staging promo "+flag)
		}
	}
	d.exits(1, "promote promo-staging promo-qa --dry-run", "--environment qa")
	d.exits(2, "token create two --role deployer:promo --role viewer:promo-staging", "only one role")
	d.withToken(c, "watching --role viewer:promo,promo-staging").exits(5, "promote promo-staging promo -y")
	d.withToken(c, "both --role deployer:promo,promo-staging").run("promote promo-staging promo -y", "without a build", "DEBUG_KEY")
	if got, want := runningImage(t, c, "promo"), runningImage(t, c, "promo-staging"); got != want {
		t.Errorf("production runs %s, and staging %s", got, want)
	}
	c.AwaitServing(t, production, "/env?name=TOKEN", "of-production")
	c.AwaitServing(t, production, "/env?name=DEBUG_KEY", "")
	c.AwaitServing(t, production, "/read?path=/data/migrations", "ran\n")
	c.AwaitServing(t, "staging.promo.test", "/env?name=TOKEN", "of-staging")

	d.edit(map[string]string{"kontiki.yaml": file + "    build: {args: {BUILT_FOR: staging}}\n"})
	d.run("deploy --environment staging -y")
	d.run("promote promo-staging promo -y", "build the same source again")
	c.AwaitServing(t, production, "/", "everyone")

	d.edit(map[string]string{"kontiki.yaml": strings.Replace(file, "[append, /data/migrations, ran]", "[crash, '1', locked]", 1) + "    release: [check]\n"})
	d.run("deploy --environment staging -y")
	d.exits(4, "promote promo-staging promo -y", "locked")

	d.run("projects delete promo-staging -y")
	harness.Await(t, "staging is removed", 3*harness.BrowserTimeout, func() error {
		if left := c.Containers(t, "kontiki.project=promo-staging"); len(left) > 0 {
			return fmt.Errorf("it has the containers %v", left)
		}
		return nil
	})
	d.run("rollback promo --to 1 -y --confirm-stateful")
	harness.DockerFields(t, append([]string{"rm", "--force"}, c.Containers(t, "kontiki.project=promo", "kontiki.service=promo")...)...)
	harness.Await(t, "the repair", 3*harness.BrowserTimeout, func() error {
		_, err := harness.Get(c.Nodes[0], production, "/")
		return err
	})
	c.AwaitServing(t, production, "/read?path=/data/migrations", "ran\nran\n")
}

func TestPromotionOfComposeApplications(t *testing.T) {
	if !harness.WithOwnEngine(t) {
		return
	}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine})
	t.Run("keeps the image of a moved tag", func(t *testing.T) { promoteMovedTag(t, c) })
	t.Run("carries no env file", func(t *testing.T) { promoteEnvFile(t, c) })
}

func promoteMovedTag(t *testing.T, c *harness.Cluster) {
	image := harness.AppImage(t, "tested")
	d := newDeveloper(t, c, map[string]string{"compose.yaml": "services:\n  web: {image: " + image + ", ports: ['8080'], environment: [TOKEN]}\n"})
	d.run("deploy -p tagged-staging -y")
	harness.DockerFields(t, "tag", harness.AppImage(t, "untested"), image)
	d.run("projects create tagged")
	d.run("env set tagged TOKEN=of-production")
	d.run("promote tagged-staging tagged -y")
	c.AwaitServing(t, harness.Host("tagged"), "/", "tested")
	c.AwaitServing(t, harness.Host("tagged"), "/env?name=TOKEN", "of-production")
}

func promoteEnvFile(t *testing.T, c *harness.Cluster) {
	compose := "services:\n  web: {image: " + harness.AppImage(t, "one") + ", ports: ['8080'], env_file: app.env}\n"
	d := newDeveloper(t, c, map[string]string{"compose.yaml": compose, "app.env": "TOKEN=of-production"})
	archive := dockertest.Tree(t, map[string][]byte{"compose.yaml": []byte(compose), "app.env": []byte("TOKEN=of-staging")})
	c.AwaitStatus(t, c.DeployUpload(t, "filed-staging", archive, api.Deploy{}), fsm.StatusActive)
	d.exits(4, "promote filed-staging filed -y", "no app.env of its own")
	d.run("deploy -p filed -y")
	d.run("promote filed-staging filed -y")
	c.AwaitServing(t, harness.Host("filed"), "/env?name=TOKEN", "of-production")

	d.edit(map[string]string{"app.env": "TOKEN=rotated"})
	d.run("deploy -p filed -y")
	d.run("rollback filed --dry-run", "earlier content of an env file")

	archive = dockertest.Tree(t, map[string][]byte{"compose.yaml": []byte(compose), "app.env": []byte("TOKEN=in-the-archive")})
	c.AwaitStatus(t, c.DeployUpload(t, "filed", archive, api.Deploy{}), fsm.StatusActive)
	d.run("promote filed-staging filed -y")
	c.AwaitServing(t, harness.Host("filed"), "/env?name=TOKEN", "in-the-archive")
}
