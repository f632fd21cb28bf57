package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// Engines with different image stores run the same image, whether it was loaded or built on one of them. The only
// replica of a lost node is restarted on another node. Deleting a project removes its images from every engine.
func TestSystemEnginesWithDifferentStores(t *testing.T) {
	t.Parallel()
	newest, installed := dockertest.StartRelease(t, dockertest.Forky, true), dockertest.Start(t)
	hosts := []string{newest.Host, installed.Host, installed.Host}
	c := harness.StartCluster(t, 3, harness.Options{Engines: hosts, Settings: harness.SlowNodeAway})
	harness.Await(t, "the nodes' platforms are known", 30*time.Second, func() error {
		peers, err := c.Client(t).Peers(t.Context())
		for _, p := range peers.Items {
			if p.Platform != "linux/amd64" {
				return fmt.Errorf("node %s is %q", p.ID, p.Platform)
			}
		}
		return err
	})
	for project, host := range map[string]string{"of-newest": newest.Host, "of-installed": installed.Host} {
		d := c.AwaitStatus(t, c.DeployImage(t, project, harness.AppImage(t, project, host), api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
		if len(d.Instances) != 3 || d.Artifact.Content == "" || d.Artifact.Image.Identity == "" || len(d.Artifact.Image.Platforms) != 1 {
			t.Fatalf("%+v with %+v on %+v", d.Artifact, d.Artifact.Image, d.Instances)
		}
	}
	if d := c.AwaitStatus(t, c.DeployUpload(t, "built", harness.Dockerfile(t, "v1"), api.Deploy{}), fsm.StatusActive); len(d.Instances) != 3 {
		t.Fatalf("built on %+v", d.Instances)
	}
	if err := c.Client(t).DeleteProject(t.Context(), "of-newest"); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "the project's images are gone", time.Minute, func() error {
		for _, h := range []string{newest.Host, installed.Host} {
			for _, i := range dockertest.ListAll(t, h).Images {
				if slices.ContainsFunc(i.RepoTags, func(name string) bool { return strings.Contains(name, "-of-newest:") }) {
					return fmt.Errorf("%s has %+v", h, i)
				}
			}
		}
		return nil
	})

	one := c.AwaitStatus(t, c.DeployImage(t, "one", harness.AppImage(t, "one", newest.Host), api.Spec{Replicas: new(fsm.Replicas(1)), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	lost := c.Node(one.Instances[0].Node)
	c.SetNodeTimeouts(t, "1s", "3s")
	lost.Kill(t)
	if lost == c.Nodes[0] {
		newest.Stop()
	}
	for _, n := range c.Others(lost) {
		harness.Await(t, "the only replica serves elsewhere", time.Minute, func() error {
			got, err := harness.Get(n, harness.Host("one"), "/")
			if err == nil && got != "one" {
				err = fmt.Errorf("it answers %q", got)
			}
			return err
		})
	}
}
