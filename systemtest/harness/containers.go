package harness

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
)

// Containers returns the names of the cluster's application containers that have the labels.
func (c *Cluster) Containers(t testing.TB, labels ...string) []string {
	t.Helper()
	return dockertest.Containers(t, "", append(labels, "kontiki.cluster="+c.ID, "kontiki.role=app")...)
}

// AwaitNoContainers waits until a deployment has no containers.
func (c *Cluster) AwaitNoContainers(t *testing.T, id string) {
	t.Helper()
	Await(t, "the containers of "+id+" are gone", 30*time.Second, func() error {
		if found := c.Containers(t, "kontiki.deployment="+id); len(found) > 0 {
			return fmt.Errorf("there are %v", found)
		}
		return nil
	})
}

// DockerFields runs the Docker CLI against the test engine and returns the words of its output.
func DockerFields(t *testing.T, args ...string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %v: %v: %s", args, err, out)
	}
	return strings.Fields(string(out))
}

// OwnedBy lists the containers ("ps -a") or volumes ("volume ls") of a project.
func (c *Cluster) OwnedBy(t *testing.T, project, list string) []string {
	t.Helper()
	return DockerFields(t, append(strings.Fields(list), "-q", "--filter", "label=kontiki.cluster="+c.ID, "--filter", "label=kontiki.project="+project)...)
}

// OnlyContainer returns the cluster's only container with the labels on an engine.
func (c *Cluster) OnlyContainer(t testing.TB, engine string, labels ...string) string {
	t.Helper()
	found := dockertest.Containers(t, engine, append(labels, "kontiki.cluster="+c.ID)...)
	if len(found) != 1 {
		t.Fatalf("there are the containers %v with %v", found, labels)
	}
	return found[0]
}
