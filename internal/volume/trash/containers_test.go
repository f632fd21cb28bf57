package trash

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// equalVolumes is an engine whose volumes all have one byte.
type equalVolumes struct{ engine.VolumeData }

func (equalVolumes) MeasureVolume(context.Context, engine.VolumeRef) (volume.Usage, error) {
	return volume.Usage{Entries: 1, Bytes: 1}, nil
}

func (equalVolumes) PurgeVolume(context.Context, engine.VolumeRef) error { return nil }

func TestContainerDataIsRecordedAndLimited(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	c, live := Containers{Node: "n1", Replica: log.FSM, Propose: log.Propose}, log.State().Project("shop").Active
	if _, accepted := c.Accepts("shop", live); accepted {
		t.Error("data is accepted before the cluster has a trash")
	}
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if _, accepted := c.Accepts("deleted", fsm.NewID()); !accepted {
		t.Error("the data of a deleted project is not accepted")
	}
	d, accepted := c.Accepts("shop", live)
	if !accepted {
		t.Fatal("the data of a live deployment is not accepted")
	}
	for i := range 7 {
		saved := engine.SavedData{Volume: fsm.ContainerDataVolume("", fmt.Sprint(i)), Paths: []string{"/a\n\xff.db", "/" + strings.Repeat("é", 2000)}}
		if err := c.Add(t.Context(), d, saved); err != nil {
			t.Fatal(err)
		}
	}
	bin := Trash{Node: "n1", Replica: log.FSM, CatchUp: func(context.Context) error { return nil }, Propose: log.Propose, Engine: equalVolumes{}}
	for range 2 {
		if err := bin.pass(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var kept string
	for _, e := range log.State().Trash() {
		kept += strings.TrimPrefix(e.Name, "container-")
	}
	if kept != "01256" {
		t.Errorf("the trash has the entries %s", kept)
	}
}

func TestAnAbsentCopyOfSourceFilesIsALossOnlyIfTheNodeHadIt(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	exact := true
	deploy := func(input string) *fsm.Deployment {
		web := fsmtest.Service("web", input)
		web.Spec.Container.Compose = &fsm.Compose{Worker: true, ExactFiles: exact, Files: "sha256:" + strings.Repeat("a", 64), Mounts: []fsm.Mount{
			{Type: fsm.MountTree, Source: "conf", Target: "/conf", ReadOnly: true}, {Type: fsm.MountTree, Source: "uploads", Target: "/uploads"}}}
		id := log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web, fsmtest.Service("other", "1"))
		return log.State().Workload(log.State().Deployment(id), "web")
	}
	start := func() *fsm.Deployment {
		id := fsm.NewID()
		log.Must(t, fsm.ProjectStart{ID: id, Project: "shop"}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		return log.State().Workload(log.State().Deployment(id), "web")
	}
	stop := func() {
		log.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
		for r := range log.State().PendingRepairs("n1") {
			log.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
		}
	}
	want := func(when, node string, d *fsm.Deployment, paths string) {
		t.Helper()
		c, got := Containers{Node: node, Replica: log.FSM, Losses: &Losses{Changed: func() {}}}, ""
		c.FilesAbsent(d, d.FilesOwner())
		for _, lost := range c.Recent() {
			got += lost.Paths
		}
		if got != paths {
			t.Errorf("%s: lost %q, want %q", when, got, paths)
		}
	}
	first := deploy("1")
	want("a repair", "n1", first, "/uploads")
	want("a move to another node", "n2", first, "")
	stop()
	started := start()
	want("a start", "n1", started, "/uploads")
	log.FinishServices(t, started.CreatedBy())
	stop()
	deploy("2")
	started = start()
	want("the first start of a service that was deployed while stopped", "n1", started, "")
	log.FinishServices(t, started.CreatedBy())
	exact = false
	deploy("3")
	stop()
	want("a start of a service from before level 9", "n1", start(), "")
}

func TestTheDataOfAFailedDeploymentIsAcceptedIfItMayHaveServed(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	id, services := fsm.NewID(), []fsm.Service{fsmtest.Service("db", "1"), fsmtest.Service("web", "1")}
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for range 30 {
		for _, w := range log.State().Workloads(log.State().Deployment(id)) {
			if reports := fsmtest.ServiceReports(w, services); len(reports) > 0 && (w.Service != "web" || w.Phase != fsm.PhaseHealthCheck) {
				log.Must(t, reports[0])
				break
			}
		}
	}
	log.Must(t, fsm.DeploymentCancel{ID: id})
	for service, want := range map[string]bool{"db": true, "web": false} {
		w := log.State().Workload(log.State().Deployment(id), service)
		if _, accepted := (Containers{Node: "n1", Replica: log.FSM}).Accepts("shop", w.ID); accepted != want {
			t.Errorf("the data of %s is accepted: %t", service, accepted)
		}
	}
}
