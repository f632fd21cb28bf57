package deploy

import (
	"os"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A branch is deployed at its current commit: as a site, as the output directory that its project file names, and as an image
// when it has a Dockerfile.
func TestGitDeployments(t *testing.T) {
	c := threeNodes.Use(t, "web")
	r := harness.NewRepository(t)
	first := r.Commit(map[string]string{"index.html": "site one"})
	in := api.Deploy{Create: true, Git: &fsm.Git{URL: r.Dir, Ref: "main"}}
	d := c.AwaitStatus(t, c.DeploySource(t, "web", in), fsm.StatusActive)
	if d.Source.Git.Commit != first || d.Artifact.Kind != fsm.ArtifactStatic || d.Source.Git.Ref != "main" {
		t.Fatalf("source %+v, artifact %+v", d.Source.Git, d.Artifact)
	}
	c.AwaitServing(t, harness.Host("web"), "/", "site one")

	r.Commit(map[string]string{"public/index.html": "site two", "kontiki.yaml": "build:\n  output: public\n"})
	c.AwaitStatus(t, c.DeploySource(t, "web", in), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("web"), "/", "site two")

	program, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	third := r.Commit(map[string]string{"app": string(program), "Dockerfile": "FROM scratch\nCOPY app /app\nENV VERSION=three\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n",
		"kontiki.yaml": "health:\n  path: /\nreplicas: 2\n"})
	d = c.AwaitStatus(t, c.DeploySource(t, "web", in), fsm.StatusActive)
	if d.Artifact.Kind != fsm.ArtifactImage || d.Source.Git.Commit != third || len(d.Instances) != 2 {
		t.Fatalf("source %+v, artifact %+v on %+v", d.Source.Git, d.Artifact, d.Instances)
	}
	c.AwaitServing(t, harness.Host("web"), "/", "three") // also through the node that has no container

	in.Git = &fsm.Git{URL: r.Dir, Ref: first}
	c.AwaitStatus(t, c.DeploySource(t, "web", in), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("web"), "/", "site one")
	c.AwaitNoContainers(t, d.ID)

	in.Git = &fsm.Git{URL: r.Dir, Ref: "no-such-branch"}
	bad := c.AwaitStatus(t, c.DeploySource(t, "web", in), fsm.StatusFailed)
	if bad.Failure.Code != "git_failed" || !strings.Contains(bad.Failure.Message, "no-such-branch") {
		t.Errorf("%+v", bad.Failure)
	}
	c.AwaitServing(t, harness.Host("web"), "/", "site one")
}
