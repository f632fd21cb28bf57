//go:build faults

package deploy

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	blobstore "kontiki/internal/blob"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// blobFile returns the path of a blob on a node.
func blobFile(n *harness.Node, digest string) string {
	digits := strings.TrimPrefix(digest, "sha256:")
	return n.Data("blobs", "sha256", digits[:2], digits)
}

// removeBlob deletes a blob and the node's index of chunks, so that none of its content can be reused.
func removeBlob(n *harness.Node, digest string) error {
	return errors.Join(os.RemoveAll(blobFile(n, digest)), os.RemoveAll(n.Data("blobs", "chunks")))
}

// readBlob returns the content of a blob on a running node. It reads a copy, because opening a store cleans it up.
func readBlob(t *testing.T, n *harness.Node, digest string) ([]byte, error) {
	path, dir := blobFile(n, digest), t.TempDir()
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return os.ReadFile(path)
	}
	if err := os.CopyFS(filepath.Join(dir, strings.TrimPrefix(path, n.Data("blobs"))), os.DirFS(path)); err != nil {
		return nil, err
	}
	store, err := blobstore.Open(dir)
	if err != nil {
		return nil, err
	}
	f, err := store.Get(digest)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// removeImageEverywhere removes the only container of a deployment, its image from all engines, and the image's blob from all nodes. The
// container's node is paused meanwhile, or it would restore each of them.
func removeImageEverywhere(t *testing.T, c *harness.Cluster, d fsm.Deployment) (blob []byte, victim *harness.Node) {
	t.Helper()
	d, err := c.Client(t).Deployment(t.Context(), d.ID)
	if err != nil || len(d.Instances) != 1 || d.Artifact.Content == "" || d.Artifact.Image.Reference != "" {
		t.Fatalf("it has to be an image that no registry has, on one node: %+v, %v", d, err)
	}
	victim = c.Node(d.Instances[0].Node)
	name := c.OnlyContainer(t, victim.EngineHost, "kontiki.deployment="+d.ID)
	victim.Pause(t)
	defer victim.Resume(t)
	dockertest.Remove(t, victim.EngineHost, name)
	images, blobs := 0, 0
	for _, n := range c.Nodes {
		if slices.ContainsFunc(dockertest.ListAll(t, n.EngineHost).Images, func(i dockertest.StoredImage) bool { return i.ID == d.Artifact.Image.ID }) {
			dockertest.RemoveImage(t, n.EngineHost, strings.TrimPrefix(d.Artifact.Image.ID, "sha256:"))
			images++
		}
		b, err := readBlob(t, n, d.Artifact.Content)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil {
			err = removeBlob(n, d.Artifact.Content)
		}
		if err != nil {
			t.Fatal(err)
		}
		blob, blobs = b, blobs+1
	}
	if images == 0 || blobs == 0 {
		t.Fatalf("there were %d images and %d blobs of it", images, blobs)
	}
	t.Logf("deleted by hand: the container on node %s, %d images, %d blobs", victim.Name, images, blobs)
	return blob, victim
}

// saysMissing returns an error unless repairs, alerts and the CLI all report the project's image as missing.
func saysMissing(t *testing.T, c *harness.Cluster, d fsm.Deployment) error {
	all := c.Client(t)
	page, err := all.Repairs(t.Context(), client.RepairFilter{Project: d.Project})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(page.Items, func(r fsm.Repair) bool {
		return r.State == fsm.StepPending && strings.HasPrefix(r.Message, "image_missing: image "+d.Artifact.Image.ID)
	})
	if i < 0 {
		return fmt.Errorf("no repair says so: %+v", page.Items)
	}
	health, err := all.MonitoringHealth(t.Context())
	if err != nil {
		return err
	}
	for object, says := range map[string]string{page.Items[i].ID: "was not found on any node", d.Project: ""} {
		if !slices.ContainsFunc(health.Alerts, func(a api.Alert) bool { return a.Object == object && strings.Contains(a.Message, says) }) {
			return fmt.Errorf("nothing is said of %s: %+v", object, health.Alerts)
		}
	}
	out, err := c.Nodes[0].Command(t, "repairs", "--project", d.Project, "--server", "http://"+c.Nodes[0].APIAddr, "--token", c.Token).CombinedOutput()
	if err == nil && !strings.Contains(string(out), "image_missing") {
		err = errors.New("it is not in what kontiki repairs prints")
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// An application's container, image and image blob are removed everywhere. The repair fails with image_missing and
// raises an alert. Another application can still be redeployed. The application recovers automatically when the image
// or its blob is restored.
func TestAnImageThatIsGoneEverywhere(t *testing.T) {
	o := harness.Options{Settings: map[string]any{"node_away": "30s"}} // pausing the node must not move the replica
	for range 3 {
		o.Engines = append(o.Engines, dockertest.Start(t).Host)
	}
	c := harness.StartCluster(t, 3, o)
	for i, n := range c.Nodes {
		n.EngineHost = o.Engines[i]
	}
	kept := dockertest.Image{Tag: "kontiki-systemtest/gone-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":1", Env: []string{"VERSION=shop"}, Ports: []string{"8080/tcp"},
		Files: map[string][]byte{"own": []byte(c.ID)}}
	dockertest.Load(t, c.Nodes[0].EngineHost, kept)
	image := c.SlowImage(t, c.Nodes[0].EngineHost)
	version := func(v string) api.Spec {
		return api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": v}}
	}
	shop := c.AwaitStatus(t, c.DeployImage(t, "shop", kept.Tag, api.Spec{Replicas: new(fsm.Replicas(1)), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	c.AwaitStatus(t, c.DeployImage(t, "other", image, version("before")), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("other"), "/", "before")
	users := harness.Probe(t, c, "other", 2, 20*time.Millisecond)
	users.Allow("before")
	for _, way := range []struct {
		name string
		heal func(t *testing.T, victim *harness.Node, blob []byte)
	}{
		{"its blob is put back", func(t *testing.T, victim *harness.Node, blob []byte) {
			path := blobFile(victim, shop.Artifact.Content)
			temp := filepath.Join(filepath.Dir(path), "by-hand")
			if err := errors.Join(os.WriteFile(temp, blob, 0o600), os.Rename(temp, path)); err != nil {
				t.Fatal(err)
			}
		}},
		{"it is loaded by hand", func(t *testing.T, victim *harness.Node, _ []byte) { dockertest.Load(t, victim.EngineHost, kept) }},
	} {
		if !t.Run(way.name, func(t *testing.T) {
			blob, victim := removeImageEverywhere(t, c, shop)
			harness.Await(t, "everybody to be told", 60*time.Second, func() error { return saysMissing(t, c, shop) })
			users.AlsoAllow(way.name)
			c.AwaitStatus(t, c.DeployImage(t, "other", image, version(way.name)), fsm.StatusActive)
			way.heal(t, victim, blob)
			for _, n := range c.Nodes {
				harness.Await(t, "node "+n.Name+" serves it again", 90*time.Second, func() error { _, err := harness.Get(n, harness.Host("shop"), "/"); return err })
			}
			harness.Await(t, "nothing to be wrong", 60*time.Second, func() error {
				h, err := c.Client(t).MonitoringHealth(t.Context())
				if err == nil && slices.ContainsFunc(h.Alerts, func(a api.Alert) bool { return a.Object == "shop" || a.Kind == "repair_failing" }) {
					err = fmt.Errorf("there is %+v", h.Alerts)
				}
				return err
			})
		}) {
			t.FailNow()
		}
	}
	t.Logf("%d requests of the other application", users.Check(t))
	c.AwaitEqual(t)
}
