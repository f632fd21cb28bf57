package exec_test

import (
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/exec"
)

func newCluster(t *testing.T) *fsmtest.Log {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	return l
}

func wantSelect(t *testing.T, l *fsmtest.Log, kind exec.Kind, want errs.Code) exec.Request {
	t.Helper()
	r, err := exec.Select(l.State(), kind, api.ExecTarget{Project: "shop"})
	if want == "" && (err != nil || r.Node != "n1") || want != "" && errs.CodeOf(err) != want {
		t.Fatalf("%s selected node %q with error %v, want error code %q", kind, r.Node, err, want)
	}
	return r
}

func TestOnlyRunWorksInAStoppedProject(t *testing.T) {
	l := newCluster(t)
	l.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	wantSelect(t, l, exec.Exec, "")
	l.Must(t, fsm.ProjectStop{Project: "shop"})
	wantSelect(t, l, exec.Exec, errs.Conflict)
	wantSelect(t, l, exec.Run, "")
}

func TestRunRequiresTheServicesHostRights(t *testing.T) {
	l := newCluster(t)
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("agent", "1"))
	l.Must(t, fsm.HostRightGrant{Project: "shop", Right: "privileged"})
	agent := fsmtest.Service("agent", "2")
	agent.Spec.Container.Compose = &fsm.Compose{Privileged: true}
	l.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), agent)
	l.Must(t, fsm.ProjectStop{Project: "shop"})
	open := wantSelect(t, l, exec.Run, "")
	l.Must(t, fsm.HostRightRevoke{Project: "shop", Right: "privileged"})
	wantSelect(t, l, exec.Run, errs.Policy)
	if err := open.Check(l.State()); errs.CodeOf(err) != errs.Policy {
		t.Errorf("the check of an open session returned %v", err)
	}
}

func TestRunRejectsARecreatedVolume(t *testing.T) {
	l, spec := newCluster(t), fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	l.DeployImage(t, "shop", "n1", spec)
	report := func(id string) {
		l.Must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: id}}})
	}
	report("original")
	wantSelect(t, l, exec.Run, "")
	report("empty")
	wantSelect(t, l, exec.Run, errs.CodeOf(fsm.VolumeMissing("shop", fsm.VolumeRecord{})))
}

func TestRunFollowsTheVolumesOfAJob(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	l.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), fsmtest.Job("report", "dumps"))
	l.Must(t, l.StartRun(t, "shop", "report"))
	l.MoveVolumes(t, "shop", "n1")
	if r, err := exec.Select(l.State(), exec.Run, api.ExecTarget{Project: "shop", Service: "report"}); err != nil || r.Node != "n1" {
		t.Errorf("selected node %q with error %v", r.Node, err)
	}
}

func TestRunStaysWithTheHostPathThatAJobMounts(t *testing.T) {
	l, db, dump := fsmtest.NewReplicated(t, 2), fsmtest.Service("db", "v1"), fsmtest.Job("dump")
	l.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	dump.Spec.Container.Compose.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
	db.Image, db.Spec.Container.Compose = &fsm.Image{Reference: "postgres:17"}, &fsm.Compose{Mounts: dump.Spec.Container.Compose.Mounts}
	l.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), db, dump)
	l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	if r, _ := exec.Select(l.State(), exec.Run, api.ExecTarget{Project: "shop", Service: "dump"}); r.Node != "n2" {
		t.Errorf("selected node %q", r.Node)
	}
}

func TestRunWithoutVolumesLeavesALostNode(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	l.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), fsmtest.Job("report"))
	for _, want := range []string{"n2", "n1"} {
		if r, err := exec.Select(l.State(), exec.Run, api.ExecTarget{Project: "shop", Service: "report"}); err != nil || r.Node != want {
			t.Errorf("selected node %q with error %v, want %s", r.Node, err, want)
		}
		l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	}
}

func TestRunIgnoresTheInstanceThatAStoppedServiceKeepsOnALostNode(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost}, fsm.ProjectStop{Project: "shop"})
	r.Repair()
	if got, err := exec.Select(r.State(), exec.Run, api.ExecTarget{Project: "shop", Service: "db"}); err != nil || got.Node != "n1" {
		t.Errorf("selected node %q with error %v", got.Node, err)
	}
}

func TestRunEndsWhenItsVolumeGoesToTheTrash(t *testing.T) {
	l, spec := newCluster(t), fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	l.DeployImage(t, "shop", "n1", spec)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectStop{Project: "shop"})
	open := wantSelect(t, l, exec.Run, "")
	l.Must(t, fsm.VolumeDelete{Project: "shop", Name: "data"})
	if err := open.Check(l.State()); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("after the deletion, the check returned %v", err)
	}
	open = wantSelect(t, l, exec.Run, "")
	l.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{l.State().TrashEntryOf("shop", "data", "n1", 0).ID}})
	if err := open.Check(l.State()); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("after the restore, the check returned %v", err)
	}
	wantSelect(t, l, exec.Run, "")
}

func TestACommandRunsInTheContainerThatHasReplacedTheLiveOne(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices("", "1", "1"))
	next := r.ReplaceDatabase(fsmtest.PostgresServices("", "2", "2"))
	for service, want := range map[string]string{"db": next.ID, "web": r.Workload("web").ID} {
		if got, err := exec.Select(r.State(), exec.Exec, api.ExecTarget{Project: "shop", Service: service}); err != nil || got.Workload.ID != want {
			t.Errorf("%s: got %+v, %v", service, got.Workload, err)
		}
	}
}

func TestADumpDoesNotReadAReplacementWithOtherData(t *testing.T) {
	r, renamed := fsmtest.NewReplicated(t, 1), fsmtest.PostgresServices("", "2", "2")
	r.Deploy(fsmtest.PostgresServices("", "1", "1"))
	renamed[1].Spec.Container.Volumes[0].Name = "other"
	r.ReplaceDatabase(renamed)
	if got, err := exec.Select(r.State(), exec.DatabaseDump, api.ExecTarget{Project: "shop", Service: "db"}); err != nil || !got.Workload.Live() {
		t.Errorf("got %+v, %v", got.Workload, err)
	}
}

func TestASingleContainerIsAlsoNamedWeb(t *testing.T) {
	l := newCluster(t)
	l.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	for name, found := range map[string]bool{"shop": true, "web": true, "other": false} {
		if _, err := exec.Select(l.State(), exec.Exec, api.ExecTarget{Project: "shop", Service: name}); (err == nil) != found {
			t.Errorf("%s: %v", name, err)
		}
	}
}
