//go:build faults

package deploy

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A deployer whose token is limited to two projects deploys and rolls back generated builds, one of them with a worker. Both
// survive the loss of their node, and a restore on a host that has no base images.
func TestGeneratedBuildsSurviveNodeLossAndRestore(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 3)
	for _, engine := range o.Engines { // any node may build
		harness.ImportRuntimes(t, engine, "python", "python:3.11", "python:3.11-slim")
	}
	c := harness.StartCluster(t, 3, o)
	a := &harness.Application{Cluster: c, Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	a.LogContainersOnFailure(t)
	var token struct{ Secret string }
	if err := json.Unmarshal([]byte(a.CLI(t, "token", "create", "ci", "--role", "deployer", "--project", "single,services", "--json")), &token); err != nil {
		t.Fatal(err)
	}
	asDeployer := func(args ...string) {
		t.Helper()
		a.CLI(t, append(args, "--yes", "--token", token.Secret)...)
	}
	projects := map[string]string{"single": harness.CopyStack(t, "flask", nil),
		"services": harness.CopyStack(t, "flask", map[string]string{"Procfile": "web: gunicorn app:app\nrelease: ./migrate.sh\nworker: python worker.py\n"})}
	// runs waits until the nodes serve a version of both projects, and their engines run the three processes.
	runs := func(version string, nodes ...*harness.Node) {
		t.Helper()
		harness.Await(t, "both projects run "+version, time.Minute, func() error {
			var commands []string
			for _, n := range nodes {
				for project := range projects {
					if body, err := harness.Get(n, harness.Host(project), "/"); body != "flask "+version+" as 10001" {
						return errors.Join(fmt.Errorf("%s on %s responds with %q", project, n.Name, body), err)
					}
				}
				commands = append(commands, harness.DockerFields(t, "--host", a.Engines[slices.Index(a.Nodes, n)], "ps", "--no-trunc", "--format", "{{.Command}}")...)
			}
			if all := strings.Join(commands, " "); strings.Count(all, "gunicorn") != 2 || strings.Count(all, "worker.py") != 1 {
				return fmt.Errorf("the containers run %s", all)
			}
			return nil
		})
	}

	for project, dir := range projects {
		asDeployer("deploy", dir, "-p", project)
		harness.ChangeFiles(t, dir, map[string]string{"version.txt": "v2"})
		asDeployer("deploy", dir, "-p", project)
		c.AwaitServing(t, harness.Host(project), "/", "flask v2 as 10001")
		asDeployer("rollback", project)
	}
	runs("v1", c.Nodes...)
	if out, err := a.Command(t, "deploy", projects["single"], "-p", "other", "--yes", "--token", token.Secret).Output(); err == nil {
		t.Errorf("the token deploys another project:\n%s", out)
	}

	for project := range projects {
		lost := c.Nodes[slices.IndexFunc(o.Engines, func(engine string) bool {
			return len(dockertest.Containers(t, engine, "kontiki.project="+project, "kontiki.role=app")) > 0
		})]
		lost.Kill(t)
		runs("v1", c.Others(lost)...)
		lost.Start(t)
		c.AwaitMembers(t)
		runs("v1", c.Nodes...)
	}

	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	a.CLI(t, "backup", file, "--recipient", strings.TrimSpace(string((&harness.Node{Dir: t.TempDir()}).Run(t, "backup", "key", key))))
	c.End(t)
	a.Restore(t, file, key, nil)
	runs("v1", a.Nodes...)
	for project := range projects {
		asDeployer("rollback", project, "--to", "2")
	}
	runs("v2", a.Nodes...)
}
