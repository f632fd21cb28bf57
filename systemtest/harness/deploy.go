package harness

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// AppImage loads an image of the test application into the engines and returns its name. The application responds with
// the version, or with the VERSION environment variable.
func AppImage(t testing.TB, version string, hosts ...string) string {
	t.Helper()
	name := "kontiki-systemtest/app-" + strings.ToLower(rand.Text()[:8]) + ":" + version
	if len(hosts) == 0 {
		hosts = []string{""}
	}
	for _, h := range hosts {
		dockertest.Load(t, h, dockertest.Image{Tag: name, Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"},
			Labels: map[string]string{"of": name}}) // so that each test has and removes an image of its own
	}
	return name
}

// DeployImage requests the deployment of an image.
func (c *Cluster) DeployImage(t *testing.T, project, name string, spec api.Spec) fsm.Deployment {
	t.Helper()
	return c.DeploySource(t, project, api.Deploy{Create: true, Image: &fsm.Image{Reference: name}, Spec: spec, Complete: true})
}

func (c *Cluster) DeploySource(t *testing.T, project string, in api.Deploy) fsm.Deployment {
	t.Helper()
	d, err := c.Client(t).DeploySource(t.Context(), project, in)
	if err != nil {
		t.Fatalf("deploy %s: %v", project, err)
	}
	return d
}

// AwaitStatus waits for a deployment to finish and fails the test unless it has the given status.
func (c *Cluster) AwaitStatus(t *testing.T, d fsm.Deployment, status fsm.Status) fsm.Deployment {
	t.Helper()
	all := c.Client(t)
	all.Observe(d.ModifyIndex)
	end := Follow(t, all, d.ID, 90*time.Second)
	if end.Status != status {
		t.Fatalf("deployment %s of %s is %s, should be %s; failure %+v", d.ID, d.Project, end.Status, status, end.Failure)
	}
	CheckHistory(t, end)
	return end
}

// Get returns the response body from a node's ingress. Any status other than 200 is an error.
func Get(n *Node, host, path string) (string, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+n.IngressAddr+path, nil)
	if err != nil {
		return "", err
	}
	req.Host = host
	res, err := NoKeepAlive.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %.200s", res.StatusCode, b)
	}
	return string(b), err
}

// AwaitServing waits until every node's ingress returns the expected body.
func (c *Cluster) AwaitServing(t *testing.T, host, path, want string) {
	t.Helper()
	for _, n := range c.Nodes {
		Await(t, "node "+n.Name+" serves "+want, 10*time.Second, func() error {
			got, err := Get(n, host, path)
			if err == nil && got != want {
				err = fmt.Errorf("answers %q", got)
			}
			return err
		})
	}
}

// QuickHealthCheck is a health check that passes as soon as the application listens.
func QuickHealthCheck() *api.HealthSpec {
	return &api.HealthSpec{Path: new("/"), Interval: new(fsm.Millis(200)), Timeout: new(fsm.Millis(2000)), Retries: new(3),
		StartPeriod: new(fsm.Millis(10_000))}
}

func AllReplicas() *fsm.Replicas { return new(fsm.ReplicasAll) }

// Dockerfile returns an archive of a directory with a Dockerfile. Its application responds with the version.
func Dockerfile(t testing.TB, version string, steps ...string) []byte {
	t.Helper()
	program, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	lines := append([]string{"FROM scratch", "COPY app /app", "ENV VERSION=" + version, "EXPOSE 8080"}, steps...)
	lines = append(lines, `ENTRYPOINT ["/app"]`)
	return dockertest.Tree(t, map[string][]byte{"app": program, "Dockerfile": []byte(strings.Join(lines, "\n") + "\n"),
		"kontiki.yaml": []byte("health:\n  path: /\nreplicas: all\nenv:\n  FROM_FILE: " + version + "\n")})
}

func (c *Cluster) DeployUpload(t *testing.T, project string, archive []byte, in api.Deploy) fsm.Deployment {
	t.Helper()
	in.Create = true
	d, err := c.Client(t).DeployUpload(t.Context(), client.Upload{Project: project, Archive: bytes.NewReader(archive), Deploy: in})
	if err != nil {
		t.Fatalf("upload to %s: %v", project, err)
	}
	return d
}

// Publish deploys a site on every node.
func (c *Cluster) Publish(t *testing.T, project, version string) {
	t.Helper()
	d := c.begin(t, project, version)
	if d = Follow(t, c.Client(t), d.ID, 60*time.Second); d.Status != fsm.StatusActive {
		t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

// begin queues a site's deployment to every node.
func (c *Cluster) begin(t *testing.T, project, version string) fsm.Deployment {
	t.Helper()
	d, err := c.Client(t).Deploy(t.Context(), client.DeployRequest{Project: project, Archive: bytes.NewReader(Site(t, version)),
		ContentType: "application/x-tar", Create: true, Replicas: fsm.ReplicasAll, Label: version})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// SlowImage loads an image of the test application into an engine and returns its name. The application takes 0.3 s to
// start.
func (c *Cluster) SlowImage(t *testing.T, host string) string {
	t.Helper()
	image := "kontiki-systemtest/keep-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":1"
	dockertest.Load(t, host, dockertest.Image{Tag: image, Env: []string{"VERSION=kept", "START_AFTER_MS=300"}, Ports: []string{"8080/tcp"},
		Labels: map[string]string{"of": image}}) // gives each test an image ID of its own
	return image
}

// DeployOne deploys one replica of an image and returns the deployment and its container's name.
func (c *Cluster) DeployOne(t *testing.T, engine, project, image string) (d fsm.Deployment, name string) {
	t.Helper()
	d = c.AwaitStatus(t, c.DeployImage(t, project, image, api.Spec{Health: QuickHealthCheck()}), fsm.StatusActive)
	return d, c.OnlyContainer(t, engine, "kontiki.deployment="+d.ID)
}

// PendingDeployment is a deployment that was requested and may not be accepted yet.
type PendingDeployment struct {
	cluster *Cluster
	done    chan struct{}
	result  fsm.Deployment
	err     error
}

// Request starts a deployment through a node, falling back to the others, and does not wait for the response.
func (c *Cluster) Request(t *testing.T, through *Node, send func(ctx context.Context, c *client.Client) (fsm.Deployment, error)) *PendingDeployment {
	t.Helper()
	p := &PendingDeployment{cluster: c, done: make(chan struct{})}
	all := c.ClientWith(t, client.Config{Patience: Slack * 60 * time.Second}, append([]*Node{through}, c.Others(through)...)...)
	ctx, cancel := context.WithTimeout(t.Context(), Slack*60*time.Second)
	go func() {
		defer close(p.done)
		defer cancel()
		p.result, p.err = send(ctx, all)
	}()
	t.Cleanup(func() { cancel(); <-p.done })
	return p
}

// End waits up to a minute for the deployment to finish.
func (p *PendingDeployment) End(t *testing.T) fsm.Deployment {
	t.Helper()
	<-p.done
	if p.err != nil {
		t.Fatalf("deploy: %v", p.err)
	}
	c := p.cluster.Client(t)
	c.Observe(p.result.ModifyIndex) // makes a lagging node wait until it has applied the deployment
	d := Follow(t, c, p.result.ID, 60*time.Second)
	CheckHistory(t, d)
	return d
}
