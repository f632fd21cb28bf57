package docker

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/inventory"
)

// A node's resources can be removed by label, given only its name. Its volumes stay until they are explicitly
// discarded, and other nodes' resources on the same engine are not touched.
func TestSystemNodeResourcesAreRemoved(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "blog", "r1")
	e.ensure(t, "blog")
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	e.ensureApp(t, d, nil)
	elsewhere := e.Labels(daemon.App("shop", d.ID))
	elsewhere[daemon.LabelNode] = "n2"
	other := dockertest.Create(t, "", "neighbour-"+daemon.Suffix(d.ID, 10), d.Artifact.Image.ID, elsewhere)

	leaver, err := Open(t.Context(), engine.Config{ClusterID: e.Config.ClusterID, NodeID: "n1", Leave: true})
	if err != nil {
		t.Fatal(err)
	}
	defer leaver.Close()
	has, err := leaver.OwnedResources(t.Context())
	if err != nil || len(has.Containers) != 2 || len(has.Volumes) != 1 || has.Volumes[0].Name != "data" || has.Volumes[0].Project != "shop" {
		t.Fatalf("it has %+v, %v", has, err)
	}
	present, err := e.OwnedResources(t.Context())
	if err != nil || len(has.Without(present).Containers)+len(has.Without(present).Volumes) != 0 {
		t.Errorf("the same engine by another client has %+v, %v", present, err)
	}
	if err := leaver.Discard(t.Context(), has.Volumes); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("a volume in use: %v", err)
	}
	foreign := inventory.Belonging{ID: other}
	for _, want := range []int{2, 0} { // removing them again succeeds
		if gone, err := leaver.TakeDown(t.Context(), append(slices.Clone(has.Containers), foreign)); err != nil || len(gone) != want {
			t.Fatalf("gone is %v, %v", gone, err)
		}
	}
	if c, err := e.InspectContainer(t.Context(), other); err != nil || c.State.Status != container.StateRunning {
		t.Errorf("another node's container: %v", err)
	}
	if has, err = leaver.OwnedResources(t.Context()); err != nil || len(has.Containers) != 0 || len(has.Volumes) != 1 {
		t.Fatalf("it still has %+v, %v", has, err)
	}
	if err := leaver.Discard(t.Context(), has.Volumes); err != nil {
		t.Fatal(err)
	}
	if has, err = leaver.OwnedResources(t.Context()); err != nil || len(has.Volumes) != 0 {
		t.Errorf("it still has %+v, %v", has, err)
	}
}

// A mistyped engine setting, or the removal of a lost node, must not delete the only copy of a database.
func TestSystemATakeDownKeepsContainersWithData(t *testing.T) {
	t.Parallel()
	e := open(t)
	plain, withData := e.deploy(t, serving), e.deploy(t, serving)
	e.ensureApp(t, plain, nil)
	id := e.ensureApp(t, withData, nil).Container
	e.writeFiles(t, withData, map[string]string{"data/app.sqlite": sqliteFile})
	for _, keep := range []bool{true, false} {
		leaver, err := Open(t.Context(), engine.Config{ClusterID: e.Config.ClusterID, NodeID: "n1", Leave: true, KeepData: keep})
		if err != nil {
			t.Fatal(err)
		}
		defer leaver.Close()
		has, err := leaver.OwnedResources(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if gone, err := leaver.TakeDown(t.Context(), has.Containers); err != nil || len(gone) != 1 {
			t.Fatalf("KeepData %t: removed %v, %v", keep, gone, err)
		}
		c, err := e.InspectContainer(t.Context(), id)
		if (err == nil) != keep || keep && (c.State.Running || !c.HostConfig.RestartPolicy.IsNone()) {
			t.Fatalf("KeepData %t: the container with data is %+v, %v", keep, c.ContainerJSONBase, err)
		}
	}
}
