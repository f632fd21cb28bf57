//go:build bench

package bench

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const fiveServices = "../testdata/five/compose.yaml"

// composeBench is a node whose engine has already pulled the image of the five services.
type composeBench struct {
	*harness.Cluster
	engine, image string
	archive       []byte
}

func startComposeBench(t *testing.T) *composeBench {
	b := &composeBench{engine: new(dockertest.Namespace).StartEngine(t, "").Host}
	t.Setenv("DOCKER_HOST", b.engine)
	registry := dockertest.NewRegistry(t)
	registry.Push(t, "bench/app", "1", dockertest.Image{Ports: []string{"8080/tcp"}})
	b.image = registry.Host + "/bench/app:1"
	b.compose(t, "", "pull")()
	file, err := os.ReadFile(fiveServices)
	if err != nil {
		t.Fatal(err)
	}
	b.archive = dockertest.Tree(t, map[string][]byte{"compose.yaml": file})
	b.Cluster = harness.StartCluster(t, 1, harness.Options{Engines: []string{b.engine}, AutoEngine: true})
	return b
}

// deploy deploys the five services, and returns the time until the ingress serves the version.
func (b *composeBench) deploy(t *testing.T, project, version string) time.Duration {
	began := time.Now()
	d := b.DeployUpload(t, project, b.archive, api.Deploy{Spec: api.Spec{Env: map[string]string{"IMAGE": b.image, "VERSION": version}}})
	b.AwaitStatus(t, d, fsm.StatusActive)
	answered(t, b.Nodes[0].IngressAddr, harness.Host(project), version)
	return time.Since(began)
}

// awaitContainers waits until the engine has that many containers with the label.
func (b *composeBench) awaitContainers(t *testing.T, label string, want int) {
	harness.Await(t, fmt.Sprint(want, " containers with ", label), time.Minute, func() error {
		if found := dockertest.Containers(t, b.engine, label); len(found) != want {
			return fmt.Errorf("there are %v", found)
		}
		return nil
	})
}

// delete deletes a project, and waits until only that many of the cluster's containers are left.
func (b *composeBench) delete(t *testing.T, project string, left int) {
	if err := b.Client(t).DeleteProject(t.Context(), project); err != nil {
		t.Fatal(err)
	}
	b.awaitContainers(t, "kontiki.cluster="+b.ID, left)
}

// compose starts a Docker Compose command, and returns a function that waits for it to succeed.
func (b *composeBench) compose(t *testing.T, version string, args ...string) (wait func()) {
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "docker-compose", append([]string{"--file", fiveServices}, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "IMAGE="+b.image, "VERSION="+version), &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; run scripts/setup compose", err)
	}
	return func() {
		if err := cmd.Wait(); err != nil {
			t.Fatalf("docker-compose %v: %v\n%s", args, err, &out)
		}
	}
}

// composeUp starts the five services with Docker Compose, and returns the time until web responds. It then removes them.
func (b *composeBench) composeUp(t *testing.T, version string) time.Duration {
	began := time.Now()
	wait := b.compose(t, version, "up", "--detach")
	answered(t, "127.0.0.1:80", "x", version)
	took := time.Since(began)
	wait()
	b.compose(t, version, "down", "--volumes")()
	return took
}

// medianRow prints the medians of two sets of measurements.
func medianRow(what string, ours, theirs times) {
	row(what, ours.p(middle), theirs.p(middle), ratio(ours, theirs, middle), "1.20x")
}

// The first project on a node also starts the node's three network containers. Both cases must meet the target.
func TestBenchComposeFirstDeployment(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const rounds, services, networkContainers = 3, 5, 3
	b := startComposeBench(t)
	var first, second, compose times
	for i := range rounds {
		a, z := fmt.Sprint("first-", i), fmt.Sprint("second-", i)
		first.add(b.deploy(t, a, "v1"), true)
		second.add(b.deploy(t, z, "v1"), true)
		b.delete(t, z, services+networkContainers)
		b.delete(t, a, 0)
		compose.add(b.composeUp(t, "v1"), true)
	}
	header(fmt.Sprintf("First deployment of five services until the first response, against docker-compose up; median of %d, load %s", rounds, load()),
		"", "kontiki", "Compose", "ratio", "target")
	medianRow("first project", first, compose)
	medianRow("second project", second, compose)
	atMost(t, "the median of a node's first project", first.p(middle), compose.p(middle)*12/10)
	atMost(t, "the median of its second project", second.p(middle), compose.p(middle)*12/10)
}

func TestBenchComposeRedeploy(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const rounds = 11
	b := startComposeBench(t)
	var service, single times
	for i := range rounds + 1 { // the first round creates the projects
		version := fmt.Sprint("v", i)
		service.add(b.deploy(t, "five", version), i > 0)
		b.awaitContainers(t, "kontiki.project=five", 5)
		_, answer := measureRedeploy(t, b.Cluster, b.image, version)
		single.add(answer, i > 0)
	}
	header(fmt.Sprintf("Redeploy of one of five services until the first response, against a single container; median of %d, load %s", rounds, load()),
		"", "service", "container", "ratio", "target")
	medianRow("redeploy", service, single)
	atMost(t, "the median", service.p(middle), single.p(middle)*12/10)
}
