package compose

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
	"kontiki/testdata/canary"
)

const composeWithFiles = `
services:
  web:
    build:
      context: web
      args: [BASE, "ARGUMENT=${GREETING}"]
      secrets: [token]
    command: serve
    environment: [SERVICE_URL_WEB_8080, GREETING, PASSWORD=$SERVICE_PASSWORD_DB]
    volumes: ["./conf:/conf:ro", ./uploads:/uploads]
    secrets: [token]
    depends_on: [db]
  db:
    image: $BASE
    command: serve --password=${SERVICE_PASSWORD_DB} --other=${FROM_FILE:-none}
secrets:
  token: {environment: TOKEN}
`

// A folder is deployed with the CLI, redeployed with a changed variable after a key rotation, and deployed again from its
// repository. Only the services that changed are replaced, and no secret is stored or shown in clear.
func TestComposeFromAFolderAndARepository(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}, Settings: map[string]any{"sources": map[string]any{"local": true}}})
	n, all, r := c.Nodes[0], c.Client(t), harness.NewRepository(t)
	token, fromFile := canary.New("token"), canary.New("file")
	r.Commit(map[string]string{"compose.yaml": composeWithFiles, "conf/site.conf": "one", ".gitignore": ".env", ".env": "FROM_FILE=" + fromFile,
		"web/Dockerfile": `ARG BASE
FROM $BASE
ARG ARGUMENT
ENV ARGUMENT=$ARGUMENT
RUN --mount=type=secret,id=token,required ["/app", "cat", "/run/secrets/token"]`})
	if _, err := all.CreateProject(t.Context(), api.ProjectCreate{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	set := func(variables map[string]string) {
		t.Helper()
		if _, err := all.ChangeEnv(t.Context(), "shop", api.EnvChange{Set: variables}); err != nil {
			t.Fatal(err)
		}
	}
	members := map[string]string{}
	var deployments []string
	wantReplaced := func(want ...string) {
		t.Helper()
		p, err := all.Project(t.Context(), "shop")
		if err != nil {
			t.Fatal(err)
		}
		d, err := all.Deployment(t.Context(), p.Active)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range d.Members {
			if members[m.Name] != m.Deployment {
				members[m.Name], got = m.Deployment, append(got, m.Name)
			}
		}
		if deployments = slices.AppendSeq(append(deployments, d.ID), maps.Values(members)); !slices.Equal(got, want) {
			t.Errorf("#%d replaced %v, want %v", d.Number, got, want)
		}
	}

	set(map[string]string{"BASE": harness.AppImage(t, "one"), "GREETING": "hello", "TOKEN": token})
	output := c.CLI(t, n, "deploy", r.Dir, "--project", "shop", "--yes")
	t.Log(output)
	wantReplaced("db", "web")
	c.AwaitServing(t, harness.Host("shop"), "/env?name=ARGUMENT", "hello")
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/run/secrets/token", token)
	password, err := harness.Get(n, harness.Host("shop"), "/env?name=PASSWORD")
	if err != nil || len(password) != 32 {
		t.Fatalf("the generated password is %q: %v", password, err)
	}

	c.CLI(t, n, "secrets", "rotate", "--yes")
	set(map[string]string{"GREETING": "welcome"})
	output += c.CLI(t, n, "env", "apply", "shop", "--yes")
	wantReplaced("web")
	c.AwaitServing(t, harness.Host("shop"), "/env?name=GREETING", "welcome")

	r.Commit(map[string]string{"conf/site.conf": "two"})
	c.AwaitStatus(t, c.DeploySource(t, "shop", api.Deploy{Git: &fsm.Git{URL: r.Dir}, Inherit: api.InheritLive}), fsm.StatusActive)
	wantReplaced("web")
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/conf/site.conf", "two")
	c.AwaitServing(t, harness.Host("shop"), "/env?name=PASSWORD", password)

	planted := []string{token, fromFile, password}
	found := canary.In("the CLI's output", []byte(output), planted...)
	for _, id := range deployments {
		for _, path := range []string{"/api/deployments/" + id, "/api/deployments/" + id + "/logs"} {
			a, err := c.RequestOnce(n, http.MethodGet, path, "", "")
			if err != nil || a.Status != http.StatusOK {
				t.Errorf("GET %s: %d, %v", path, a.Status, err)
			}
			found = append(found, canary.In("GET "+path, a.Body, planted...)...)
		}
	}
	n.Stop(t) // a running node may remove a file during the search
	onDisk, err := canary.InFiles(n.Dir, planted...)
	if found = append(found, onDisk...); err != nil || len(found) > 0 {
		t.Errorf("%s (%v)", strings.Join(found, "\n"), err)
	}
}
