package create

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
)

// nodeVolumes lists each node's volumes.
type nodeVolumes struct {
	Volumes
	t  *testing.T
	of map[string][]string
}

func (v nodeVolumes) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	r, _, err := nodeArchives{of: map[string][]byte{node: packed(v.t, "file", v.of[node]...)}}.Open(ctx, node, project, progress)
	return r, func() []string { return v.of[node] }, err
}

// backedUp returns the archives of a complete backup, as "node:volume,volume".
func backedUp(t *testing.T, s *fsm.State, of map[string][]string) (out []string) {
	t.Helper()
	c := backUp(t, s, of)
	if len(c.DataMissing) > 0 {
		t.Fatalf("missing %v", c.DataMissing)
	}
	for _, d := range c.Data {
		out = append(out, d.Node+":"+strings.Join(d.Names, ","))
	}
	return out
}

func backUp(t *testing.T, s *fsm.State, of map[string][]string) (c backup.Content) {
	t.Helper()
	hold := newHold(t)
	defer hold.Release()
	if err := AddVolumes(t.Context(), nodeVolumes{t: t, of: of}, s, hold, &c, false, func() {}); err != nil {
		t.Fatal(err)
	}
	return c
}

func withVolume(name string, replicas fsm.Replicas) fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Replicas, spec.Container.Overlap = replicas, replicas > 1
	spec.Container.Volumes = []fsm.Volume{{Name: name, Path: "/" + name}}
	return spec
}

func TestVolumesFromTheTrashAreBackedUpBeforeTheNextDeployment(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.DeployImage(t, "shop", "n2", withVolume("data", 1))
	log.Must(t, fsm.ProjectDelete{Name: "shop"})
	log.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{log.State().Trash()[0].ID}})
	if got := backedUp(t, log.State(), map[string][]string{"n2": {"data"}}); !slices.Equal(got, []string{"n2:data"}) {
		t.Errorf("the backup has %q", got)
	}
}

func TestUnusedVolumesAreBackedUpWithoutStaleCopies(t *testing.T) {
	log := fsmtest.NewReplicated(t, 3)
	log.DeployReplicas(t, "shop", withVolume("data", 2), "n1", "n3")
	log.DeployReplicas(t, "shop", withVolume("data", 1), "n1")
	log.DeployReplicas(t, "shop", withVolume("data2", 2), "n1", "n2")
	log.DeployReplicas(t, "shop", withVolume("data2", 1), "n2")
	got := backedUp(t, log.State(), map[string][]string{"n1": {"data", "data2"}, "n2": {"data2"}, "n3": {"data"}})
	if !slices.Equal(got, []string{"n2:data2", "n1:data"}) {
		t.Errorf("the backup has %q", got)
	}
}

func TestAVolumeThatOnlyAnOldDeploymentMountsIsBackedUp(t *testing.T) {
	log, old := fsmtest.NewReplicated(t, 2), withVolume("old", 1)
	old.Container.Overlap = true
	log.DeployReplicas(t, "shop", old, "n1")
	id := log.State().Project("shop").Active
	log.DeployReplicas(t, "shop", withVolume("data", 1), "n2")
	log.Repair()
	log.Must(t, fsm.ReleaseWanted{ID: id})
	if got := backedUp(t, log.State(), map[string][]string{"n1": {"old"}, "n2": {"data"}}); !slices.Equal(got, []string{"n2:data", "n1:old"}) {
		t.Errorf("the backup has %q", got)
	}
}

func TestAnUnusedVolumeThatWasJustPrunedMakesABackupIncomplete(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	log.DeployImage(t, "shop", "n1", withVolume("old", 1))
	log.Must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "old", ID: "first"}}})
	log.DeployImage(t, "shop", "n1", withVolume("data", 1))
	c := backUp(t, log.State(), map[string][]string{"n1": {"data"}})
	if len(c.Data) != 1 || len(c.DataMissing) != 1 || !strings.HasSuffix(c.DataMissing[0], "does not have volume old") {
		t.Errorf("the backup has %+v, and lacks %q", c.Data, c.DataMissing)
	}
}

func TestAProjectThatIsCreatedAgainDuringABackupIsMissing(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.DeployImage(t, "shop", "n2", withVolume("data", 1))
	volumes := sameProjects{nodeVolumes{t: t, of: map[string][]string{"n2": {"data"}}},
		&Creator{Replica: log.FSM, CatchUp: func(context.Context) error { return nil }}, log.State()}
	log.Must(t, fsm.ProjectDelete{Name: "shop"})
	log.DeployImage(t, "shop", "n2", withVolume("data", 1))
	var c backup.Content
	if err := AddVolumes(t.Context(), volumes, volumes.state, nil, &c, false, func() {}); err != nil || len(c.Data) > 0 || len(c.DataMissing) != 1 {
		t.Errorf("the backup has %+v and lacks %q: %v", c.Data, c.DataMissing, err)
	}
}

func TestADatabaseThatGetsAnotherImageDuringABackupIsMissing(t *testing.T) {
	project := func(image string) *fsm.Project {
		return &fsm.Project{VolumeWriters: map[string]fsm.VolumeWriter{"data": {Engine: fsm.EngineMariaDB, Image: image}}}
	}
	for image, changed := range map[string]bool{"mariadb:10.11": false, "mariadb:11.4": true} {
		if err := checkSame(project("mariadb:10.11"), project(image)); (err != nil) != changed {
			t.Errorf("%s: %v", image, err)
		}
	}
}

func TestABackupDescribesItsVolumes(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.DeployReplicas(t, "shop", withVolume("data", 2), "n1", "n2")
	got := describeContent(backUp(t, log.State(), map[string][]string{"n1": {"data"}, "n2": {"data"}}).Data)
	if !slices.Equal(got.Volumes, []fsm.BackupVolume{{Project: "shop", Name: "data"}}) {
		t.Errorf("got %+v", got.Volumes)
	}
}

// resetVolumes breaks the connection during the first reads.
type resetVolumes struct {
	nodeVolumes
	resets int
}

func (v *resetVolumes) Open(ctx context.Context, node, project string, progress func()) (io.ReadCloser, func() []string, error) {
	r, names, err := v.nodeVolumes.Open(ctx, node, project, progress)
	if v.resets--; v.resets >= 0 {
		r = io.NopCloser(io.MultiReader(io.LimitReader(r, 100), iotest.ErrReader(&net.OpError{Op: "read", Err: syscall.ECONNRESET})))
	}
	return r, names, err
}

func TestVolumesAreReadAgainAfterAConnectionReset(t *testing.T) {
	log := fsmtest.NewReplicated(t, 1)
	log.DeployImage(t, "shop", "n1", withVolume("data", 1))
	for resets, missing := range map[int]int{readAttempts - 1: 0, readAttempts: 1} {
		var c backup.Content
		hold := newHold(t)
		err := AddVolumes(t.Context(), &resetVolumes{nodeVolumes{t: t, of: map[string][]string{"n1": {"data"}}}, resets}, log.State(), hold, &c, false, func() {})
		if hold.Release(); err != nil || len(c.DataMissing) != missing || len(c.Data) != 1-missing {
			t.Errorf("after %d resets, the backup has %+v and lacks %q: %v", resets, c.Data, c.DataMissing, err)
		}
	}
}
