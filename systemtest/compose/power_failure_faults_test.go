//go:build faults

package compose

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The power fails right after a deployment, before the kernel has written what nobody synced. The volumes have a disk of their own,
// because unmounting a container syncs the disk of its image.
func TestADeploymentSurvivesAPowerFailure(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	host := dockertest.NewHost(t)
	engine := host.StartEngine(t, "")
	const image = "kontiki-systemtest/seeded:one"
	dockertest.Load(t, engine.Host, dockertest.Image{Tag: image, Files: map[string][]byte{"data/seed": []byte("content")}})
	engine.UseDisk(t) // otherwise the engine mounts its directory again, which hides the disk below
	engine.Stop()
	disk := dockertest.NewDisk(t, filepath.Join(filepath.Dir(strings.TrimPrefix(engine.Host, "unix://")), "data", "volumes"))
	t.Cleanup(func() { disk.Unmount(t) })
	engine.Restart(t)
	c := harness.StartCluster(t, 1, harness.Options{Hosts: []*dockertest.Namespace{host}, Engines: []string{engine.Host}})
	n, r := c.Nodes[0], harness.NewRepository(t)
	r.Commit(map[string]string{"config": "content", "compose.yaml": `
services:
  web: {image: "` + image + `", command: serve, x-kontiki: {routes: [{port: 8080}]}, volumes: ["./config:/config:ro", "data:/data"]}
volumes: {data: {}}`})
	c.CLI(t, n, "deploy", r.Dir, "--project", "shop", "--yes")
	survive := func(paths ...string) {
		t.Helper()
		n.Kill(t)
		engine.PowerOff()
		disk.LoseUnsynced(t)
		engine.PowerOn(t)
		n.Start(t)
		harness.Await(t, "the service to respond", 3*time.Minute, func() error {
			_, err := harness.Get(n, harness.Host("shop"), "/")
			return err
		})
		for _, path := range paths {
			if got, err := harness.Get(n, harness.Host("shop"), "/read?path="+path); got != "content" {
				t.Errorf("%s has %q: %v", path, got, err)
			}
		}
	}
	survive("/config", "/data/seed")
	c.CLI(t, n, "cp", filepath.Join(r.Dir, "config"), "shop/web:/data/copied")
	survive("/data/copied")
}
